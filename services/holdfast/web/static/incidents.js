// A line for each incident. One opens as `holdfast why` has it: timeline, causes and traces.

import { Command, Section, Sentence, clock, html, useEffect, useState } from "./common.js";
import { ask } from "./connection.js";

const TONES = { open: "critical", cured: "ok", "cured later": "ok", refused: "warn", reported: "warn" };
const MOST_SHOWN = 10;
const MOST_DEPTH = 6;
const READ_EVERY = 5000;

const seconds = (value) => (value < 1 ? `${Math.round(value * 1000)} ms` : `${value.toFixed(value < 100 ? 1 : 0)} s`);
const named = (groups) => (groups.length > 2 ? `${groups[0]} and ${groups.length - 1} others` : groups.join(", "));

function Timeline({ title, total, steps }) {
  const share = (value) => `${Math.min(100, (100 * value) / (total || 1))}%`;
  return html`<table class="timeline">
    <caption>${title}: <b>${seconds(total)}</b></caption>
    <tbody>${steps.map((step) => html`<tr>
      <th scope="row">${step.name} ${step.resource}${step.error && html` <span class="state critical" title=${step.error}>failed</span>`}</th>
      <td class="track" aria-hidden="true"><div><span data-step=${step.name} style=${{ left: share(step.begin), width: share(step.took) }}></span></div></td>
      <td>${seconds(step.took)}</td>
    </tr>`)}</tbody>
  </table>`;
}

const Step = ({ depth, branch, after, source, text, tone, notes }) => html`
  <li aria-level=${depth + 1} class=${branch ? "branch" : ""}>
    <span class="when">${after < 0 ? "" : "+"}${after.toFixed(2)} s</span>
    <span class="who">${source}</span>
    <div class="what ${tone}" style=${{ marginLeft: `${1.1 * Math.min(depth, MOST_DEPTH)}em` }}>
      <span><${Sentence} text=${text} /></span>
      ${notes.length > 0 && html`<dl>${notes.map(([label, note]) => html`<dt>${label}</dt><dd>${note}</dd>`)}</dl>`}
    </div>
  </li>`;

function Explanation({ id }) {
  const [{ found, problem }, set] = useState({});
  useEffect(() => {
    let [timer, open] = [0, true];
    const read = async () => {
      const next = await ask(`incidents/${encodeURIComponent(id)}`, undefined, { seconds: 90 }).then(
        (found) => ({ found }),
        (error) => ({ problem: error.message }),
      );
      if (!open) return;
      set((before) => ({ found: before.found, ...next }));
      timer = setTimeout(read, READ_EVERY);
    };
    read();
    return () => {
      open = false;
      clearTimeout(timer);
    };
  }, [id]);
  if (!found) return html`<div class="explanation age">${problem ?? "Reading…"}</div>`;
  return html`<div class="explanation">
    ${problem && html`<p class="state warn">This may be out of date: ${problem}</p>`}
    ${found.causes.map((cause, at) => html`<p><b>${at ? "Then" : "Cause"}:</b> ${cause}</p>`)}
    ${found.outages.length > 0 && html`<p>${found.outages.join("; ")}.</p>`}
    ${found.timelines.length > 0 && html`<h3>Where the time went</h3>`}
    ${found.timelines.map((one) => html`<${Timeline} ...${one} />`)}
    ${found.traces.map(([name, trace, link]) => html`<p class="trace">Trace of the ${name}:${" "}
      ${/^https?:/.test(link) ? html`<a href=${link} target="_blank" rel="noreferrer">${trace}</a>` : html`<code>${trace}</code>`}</p>`)}
    <h3>What caused what</h3>
    <ol class="tree">${found.steps.map((step) => html`<${Step} ...${step} />`)}</ol>
    ${found.left_out > 0 && html`<p>The command shows ${found.left_out} more events.</p>`}
    <${Command} text="holdfast why ${found.id}" />
  </div>`;
}

function Line({ incident, opened }) {
  const { id, began, groups, what, cause, outcome, outage } = incident;
  // In the address, so that it can be passed on.
  const toggle = () => {
    history.replaceState(null, "", opened ? location.pathname : `#incident=${encodeURIComponent(id)}`);
    dispatchEvent(new Event("hashchange"));
  };
  return html`<li data-incident=${id}>
    <button class="incident" aria-expanded=${opened} onClick=${toggle}>
      <time datetime=${began}>${clock(began, true)}</time>
      <b title=${groups.join(", ")}>${named(groups)}</b>
      <span class="what">${cause && `${cause}: `}${what}</span>
      <span class="state ${TONES[outcome] ?? "unknown"}">${outcome}${outage && ` after ${outage}`}</span>
    </button>
    ${opened && html`<${Explanation} id=${id} />`}
  </li>`;
}

export function Incidents({ incidents, age }) {
  const [all, showAll] = useState(false);
  const isOpen = ({ id }) => location.hash === `#incident=${encodeURIComponent(id)}`;
  const shown = incidents?.filter((one, at) => all || at < MOST_SHOWN || isOpen(one));
  return html`<${Section} id="incidents" title="Incidents" age=${age}>
    <ul class="card list incidents">
      ${!incidents && html`<li class="empty">Unknown: the record has not been read lately.</li>`}
      ${incidents?.length === 0 && html`<li class="empty">None in the recent record.</li>`}
      ${shown?.map((one) => html`<${Line} key=${one.id} incident=${one} opened=${isOpen(one)} />`)}
      ${incidents?.length > MOST_SHOWN && html`<li class="empty">
        <button class="quiet" aria-expanded=${all} onClick=${() => showAll(!all)}>${all ? "Show fewer" : "Show more"}</button>
        ${all && html`<span>Older ones: <code>holdfast incidents</code></span>`}</li>`}
    </ul>
  <//>`;
}
