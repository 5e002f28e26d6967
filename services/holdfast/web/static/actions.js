// The dialog of an action: what would happen, the command, and then the outcome. And the sign-in.

import { Command, Dialog, Sentence, Sign, html, useEffect, useState } from "./common.js";
import { Refused, ask, signIn } from "./connection.js";

const LONGEST_ACTION = 4 * 3600; // seconds; a drain moves one group after the other
const LOST = "The place that was asked stopped answering. The action may have taken effect: look at the page before you repeat it.";

// The answer to a request, and nothing while it is an answer to an earlier one.
function useAnswer(path, body, delay = 0) {
  const key = JSON.stringify(body);
  const [got, set] = useState({});
  useEffect(() => {
    let wanted = true;
    const keep = (result) => wanted && set({ key, ...result });
    const timer = setTimeout(() => ask(path, body).then((answer) => keep({ answer }), (error) => keep({ error: error.message })), delay);
    return () => {
      wanted = false;
      clearTimeout(timer);
    };
  }, [key]);
  return got.key === key ? got : { earlier: got.answer };
}

const Lines = ({ lines, tone }) => lines.map((line) => html`<li><${Sign} tone=${tone} /><div><${Sentence} text=${line} /></div></li>`);

const Preview = ({ answer, error }) => html`
  <h3>What would happen</h3>
  <ul id="preview" class="lines" aria-live="polite">
    ${answer && html`<${Lines} lines=${answer.harm} tone="critical" /><${Lines} lines=${answer.lines} tone="note" />`}
    ${error && html`<${Lines} lines=${[`There is no prediction. ${error}`]} tone="warn" />`}
    ${!answer && !error && html`<li class="age">Simulating…</li>`}
  </ul>
  ${answer?.command && html`<p class="age">By <code>${answer.command}</code></p>`}`;

function ActionForm({ offer, person, running, run }) {
  const [fields, setFields] = useState({});
  const action = { ...offer.action, ...fields };
  const preview = useAnswer("preview", offer.action);
  const checked = useAnswer("command", action, 150);
  const mayAct = person?.may === "act";
  const ready = mayAct && !running && (preview.answer || preview.error) && checked.answer && !checked.answer.problem;
  const shown = checked.answer ?? checked.earlier;
  const field = (name, label, most) => html`<label class=${name}>${label}
    <input name=${name} value=${action[name] ?? ""} maxlength=${most} autocomplete="off" readonly=${running}
      onInput=${(event) => setFields({ ...fields, [name]: event.target.value })} /></label>`;
  const submit = (event) => {
    event.preventDefault();
    if (ready) run(action);
  };
  const risky = preview.error || preview.answer?.harm.length > 0;
  return html`<form onSubmit=${submit}>
    <${Preview} ...${preview} />
    <div class="fields">
      ${"lasts" in offer.action && field("lasts", "For", 40)}
      ${action.kind !== "maintenance_off" && field("reason", "Reason, for the record", 200)}
    </div>
    <h3>The command</h3>
    <${Command} text=${shown?.command ?? "…"} />
    <div class="buttons">
      <span class="age" role="status"><${Sentence} text=${
        running ? "Under way. It goes on if you close this."
        : !person ? "Sign in to run it from here."
        : !mayAct ? `${person.name} may look, but not act.`
        : (checked.error ?? shown?.problem ?? "")} /></span>
      <button id="run" type="submit" class=${risky ? "danger" : "primary"} disabled=${!ready}>${offer.label}${risky && !preview.answer?.refused && " anyway"}</button>
    </div>
  </form>`;
}

export function ActionDialog({ title, about, offers, person, close }) {
  const [at, select] = useState(0);
  const [{ running, result }, set] = useState({});
  const run = async (action) => {
    set({ running: true });
    const failed = (error) => ({ done: false, unknown: !(error instanceof Refused), lines: [error instanceof Refused ? error.message : LOST] });
    set({ result: await ask("action", action, { seconds: LONGEST_ACTION }).catch(failed) });
  };
  return html`<${Dialog} title=${title} close=${close}>
    ${about && !result && html`<p><${Sentence} text=${about} /></p>`}
    ${offers.length > 1 && !result && html`<div class="choices" role="group" aria-label="Action">
      ${offers.map((one, index) => html`<button aria-pressed=${index === at} title=${one.command} disabled=${running}
        onClick=${() => select(index)}>${one.label}</button>`)}
    </div>`}
    ${!result && html`<${ActionForm} key=${at} offer=${offers[at]} person=${person} running=${running} run=${run} />`}
    <div id="result" role="status">${result && html`
      <h3>${result.done ? "Done" : result.unknown ? "Outcome unknown" : "Not done"}</h3>
      <ul class="lines"><${Lines} lines=${result.lines} tone=${result.done ? "ok" : "warn"} /></ul>
      ${result.incident && html`<${Command} text="holdfast why ${result.incident}" />`}`}</div>
  <//>`;
}

export function SignIn({ problem, passwords = true, done }) {
  const [{ busy, failure }, set] = useState({});
  const submit = (event) => {
    event.preventDefault();
    set({ busy: true });
    signIn(Object.fromEntries(new FormData(event.target))).then(done, (error) => set({ failure: error.message }));
  };
  return html`<form class="sign-in" onSubmit=${submit}>
    ${passwords && html`
      <label>Name <input name="name" autocomplete="username" autocapitalize="none" required /></label>
      <label>Password <input name="password" type="password" autocomplete="current-password" required /></label>
      <button type="submit" class="primary" disabled=${busy}>Sign in</button>`}
    <p class="state critical" role="alert"><${Sentence} text=${failure ?? problem ?? ""} /></p>
    <p class="age">With the operator's key, this command prints a link that signs you in:</p>
    <${Command} text="holdfast web --sign-in" />
  </form>`;
}
