// The page from top to bottom. It draws the server's view, and decides only whether that is stale.

import { ActionDialog, SignIn } from "./actions.js";
import { Attention } from "./attention.js";
import { Command, Dialog, Sentence, Sign, clock, duration, html, useEffect, useState } from "./common.js";
import { STALE_AFTER, follow, signIn, signOut, since, state } from "./connection.js";
import { Incidents } from "./incidents.js";
import { Layers } from "./layers.js";
import { Matrix } from "./matrix.js";
import { render } from "./vendor/preact.js";
import { Volumes } from "./volumes.js";

// The view as far as it can still be trusted.
function current() {
  const { view, heard } = state;
  const silent = heard ? since(heard) : 0;
  const ages = Object.fromEntries(Object.entries(view.ages ?? {}).map(([name, age]) => [name, age + silent]));
  if (!heard) return { ages, verdict: { tone: "unknown", text: "Connecting…", detail: state.problem } };
  if (silent <= STALE_AFTER) return { ...view, ages };
  const detail = state.problem || `No place has answered this browser for ${duration(silent)}. The page keeps trying.`;
  return { ages, verdict: { tone: "unknown", text: "The state is unknown.", detail }, lost: true };
}

const headline = ({ text, since }) => (since ? `${text} since ${clock(since)}` : text);

const Verdict = ({ verdict }) => html`
  <div id="verdict" class="verdict ${verdict.tone}">
    <${Sign} tone=${verdict.tone} />
    <div>
      <h1 aria-live="polite" aria-atomic="true">${headline(verdict)}</h1>
      ${verdict.detail && html`<p><${Sentence} text=${verdict.detail} /></p>`}
      ${verdict.command && html`<${Command} text=${verdict.command} />`}
    </div>
  </div>`;

function Header({ site, view, askToSignIn }) {
  const problems = view.attention?.findings.filter((one) => one.wrong).length;
  const jump = (id, label) => html`<button class="quiet" onClick=${() => document.getElementById(id)?.scrollIntoView()}>${label}</button>`;
  // A link, so that a reload does not go to a place that is lost.
  const place = state.base === location.origin ? site?.place : html`<a href=${state.base}>${site?.place}</a>`;
  return html`<header>
    <span class="brand"><img src="icon.svg" alt="" />Holdfast <b>${site?.cluster}</b></span>
    ${site && html`
      <nav aria-label="Sections">
        ${jump("groups", "Groups")}${state.known.copies?.length > 0 && jump("volumes", "Volumes")}${jump("layers", "Layers")}
        ${problems > 0 && jump("attention", html`Attention <span class="count">${problems}</span>`)}${jump("incidents", "Incidents")}
        <a href="/manual/" target="_blank">Manual</a>
      </nav>
      <span id="source" class="age">${view.lost ? "not connected" : html`served by ${place}`}</span>
      ${site.person
        ? html`<span id="person">${site.person.name}${site.person.may === "look" && " (may look)"}</span>
            <button onClick=${signOut}>Sign out</button>`
        : html`<button onClick=${askToSignIn}>Sign in</button>`}`}
  </header>`;
}

function Page() {
  const [, redraw] = useState(0);
  const [chosen, choose] = useState(null);
  const [signing, setSigning] = useState(null);
  useEffect(() => {
    state.changed = () => redraw((count) => count + 1);
    const arrive = () => {
      const link = location.hash.match(/^#sign-in=(.*)/)?.[1];
      if (link) {
        history.replaceState(null, "", location.pathname);
        signIn({ link }).catch((error) => setSigning({ problem: error.message }));
      }
      state.changed();
    };
    setInterval(state.changed, 1000);
    addEventListener("hashchange", arrive);
    arrive();
    follow();
  }, []);
  const view = current();
  const { site } = state.known;
  document.title = state.mustSignIn ? "Sign in · Holdfast" : `${headline(view.verdict)} · ${site?.cluster ?? "Holdfast"}`;
  if (state.mustSignIn) {
    return html`<${Header} view=${view} />
      <main class="narrow"><div class="card padded"><h1>Sign in</h1>
        <${SignIn} problem=${signing?.problem} done=${() => setSigning(null)} /></div></main>`;
  }
  return html`<${Header} site=${site} view=${view} askToSignIn=${() => setSigning({})} />
    <main>
      <${Verdict} verdict=${view.verdict} />
      <${Matrix} matrix=${view.matrix} last=${state.known.matrix} age=${view.ages.status} choose=${choose} />
      <${Volumes} copies=${view.copies} last=${state.known.copies} age=${view.ages.status} />
      <${Layers} hosts=${view.layers} last=${state.known.layers} age=${view.ages.layers} />
      <${Attention} attention=${view.attention} age=${view.ages.status} choose=${choose} />
      <${Incidents} incidents=${view.incidents} age=${view.ages.record} />
    </main>
    ${chosen && html`<${ActionDialog} ...${chosen} person=${site?.person} close=${() => choose(null)} />`}
    ${signing && html`<${Dialog} title="Sign in" close=${() => setSigning(null)}>
      <${SignIn} problem=${signing.problem} passwords=${site?.passwords} done=${() => setSigning(null)} /><//>`}`;
}

render(html`<${Page} />`, document.getElementById("page"));
