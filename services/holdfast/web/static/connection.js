// The stream of views, from whichever place answers, and the requests to that place.

export const STALE_AFTER = 5; // seconds without a word from the server
const BLIND_AFTER = 10; // seconds for which a place may not know the state before another is tried
const TOKEN = "holdfast-session";

export const state = {
  view: {}, // the parts of the view, as last received
  known: {}, // the last of each that was not unknown, for the names in it
  base: location.origin,
  heard: null,
  mustSignIn: false,
  problem: "",
  changed: () => {},
};
let bases = [location.origin];
let first = null;
let interrupt = () => {};

const instant = () => ({ wall: Date.now(), steady: performance.now() });
// The steady clock stands still while a laptop sleeps, and the other one may be set back.
export const since = (then) => Math.max(Date.now() - then.wall, performance.now() - then.steady) / 1000;

function send(base, path, { body, signal }) {
  const token = sessionStorage.getItem(TOKEN);
  const headers = { ...(token && { authorization: `Bearer ${token}` }), ...(body && { "content-type": "application/json" }) };
  return fetch(`${base}/api/${path}`, { method: body ? "POST" : "GET", body: JSON.stringify(body), headers, signal, credentials: "omit" });
}

export class Refused extends Error {}

async function refusal(response) {
  const said = await response.json().catch(() => ({}));
  return new Refused(said.error ?? `The server answered with status ${response.status}.`);
}

// Never repeated: an action whose answer was lost may have taken effect.
export async function ask(path, body, { seconds = 200, base = state.base } = {}) {
  const response = await send(base, path, { body, signal: AbortSignal.timeout(seconds * 1000) });
  if (!response.ok) throw await refusal(response);
  return response.json();
}

export async function signIn(credentials) {
  let failure;
  for (const base of new Set([state.base, ...bases])) {
    try {
      sessionStorage.setItem(TOKEN, (await ask("session", credentials, { seconds: 30, base })).token);
      return interrupt();
    } catch (error) {
      failure = error;
      if (error instanceof Refused) break;
    }
  }
  throw failure;
}

export function signOut() {
  sessionStorage.removeItem(TOKEN);
  interrupt();
}

function take(parts) {
  const { site } = parts;
  if (site) {
    first ??= site;
    bases = [location.origin, ...Object.keys(site.urls).filter((name) => name !== first.place).map((name) => site.urls[name])];
    // After an upgrade, this script may not understand the view.
    if (site.version !== first.version) {
      return state.base === location.origin ? location.reload() : location.replace(`${state.base}/${location.hash}`);
    }
  }
  for (const [name, part] of Object.entries(parts)) if (part) state.known[name] = part;
  Object.assign(state.view, parts);
  Object.assign(state, { mustSignIn: false, problem: "" }, parts.ages && { heard: instant() });
  state.changed();
}

// Server-sent events by `fetch`, since `EventSource` cannot send the header with the token.
async function listen(base, controller) {
  let [spoke, knew] = [instant(), instant()];
  const watch = setInterval(() => {
    if (since(spoke) > STALE_AFTER || (bases.length > 1 && since(knew) > BLIND_AFTER)) controller.abort();
  }, 500);
  try {
    const response = await send(base, "view", { signal: controller.signal });
    if (response.status === 401) {
      Object.assign(state, { view: {}, known: {}, heard: null, mustSignIn: true, base });
      return;
    }
    if (!response.ok) throw await refusal(response);
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let read = await reader.read(); !read.done; read = await reader.read()) {
      const events = (rest + read.value).split("\n\n");
      [rest, spoke, state.base] = [events.pop(), instant(), base];
      for (const event of events) take(JSON.parse(event.slice("data: ".length)));
      if (state.view.matrix) knew = instant();
    }
  } catch (error) {
    if (error instanceof Refused) state.problem = error.message;
  } finally {
    clearInterval(watch);
  }
}

export async function follow() {
  for (let at = 0; ; ) {
    const controller = new AbortController();
    let interrupted = false;
    const woken = new Promise((resolve) => {
      interrupt = () => {
        interrupted = true;
        controller.abort();
        resolve();
      };
    });
    await listen(bases[at % bases.length], controller);
    state.changed();
    await Promise.race([woken, new Promise((resolve) => setTimeout(resolve, state.mustSignIn ? 5000 : 500))]);
    if (!interrupted) at += 1;
  }
}
