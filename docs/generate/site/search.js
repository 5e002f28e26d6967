// Adjusts the search plugin's main.js, which loads after this file and defines searchWorker and
// displayResults.
const FOR_DEVELOPERS = /^(docs\/(design|evidence|benchmarks)|services|tests)\//;

document.addEventListener("DOMContentLoaded", () => {
  // Lunr reads "-" and ":" as operators, and fails on "--move" or on a pasted error message.
  const post = searchWorker.postMessage.bind(searchWorker);
  searchWorker.postMessage = (message) =>
    post(message.query ? { query: message.query.replace(/[^\p{L}\p{N}_.*]+/gu, " ") } : message);

  // Sections only, since whole pages repeat them; each with its page; the operator's pages first.
  const display = displayResults;
  const page = (result) => result.location.replace(/^docs\/|(\/index)?\.html#.*/g, "");
  displayResults = (results) =>
    display(
      results
        .filter((result) => result.location.includes("#"))
        .sort((a, b) => FOR_DEVELOPERS.test(a.location) - FOR_DEVELOPERS.test(b.location))
        .map((result) => ({ ...result, title: `${result.title} (${page(result)})` })),
    );
});
