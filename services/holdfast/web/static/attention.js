// Only what is not well: the findings of `holdfast status`, and who is being reminded.

import { Command, Section, Sentence, Sign, clock, html, useState } from "./common.js";

const MOST_SHOWN = 8;

const Finding = ({ text, wrong, command }) => html`<li>
  <${Sign} tone=${command ? "critical" : wrong ? "warn" : "note"} />
  <div>
    <span class="unseen">${command ? "Critical: " : wrong ? "Problem: " : "Note: "}</span>
    <span class="finding"><${Sentence} text=${text} /></span>
    ${command && html`<${Command} text=${command} />`}
  </div>
</li>`;

function Trouble({ trouble, offers, choose }) {
  const { title, since, acknowledged: taken } = trouble;
  return html`<li class="trouble">
    <${Sign} tone=${taken ? "note" : "critical"} />
    <div>
      <b><${Sentence} text=${title} /></b><br />
      <span class="age">${taken
        ? `Acknowledged by ${taken.operator} until ${clock(taken.until)}: ${taken.reason}`
        : `Open since ${clock(since)}. It waits for a person.`}</span>
    </div>
    ${offers.map((one) => html`<button aria-haspopup="dialog" title=${one.command}
      onClick=${() => choose({ title: "Acknowledge", about: title, offers: [one] })}>${one.label}…</button>`)}
  </li>`;
}

export function Attention({ attention, age, choose }) {
  const [all, showAll] = useState(false);
  if (!attention) return null;
  const { findings, troubles } = attention;
  if (!findings.length && !troubles.length) return null;
  const notesOnly = !findings.some((one) => one.wrong) && !troubles.length;
  return html`<${Section} id="attention" title=${notesOnly ? "Notes" : "Needs attention"} age=${age}>
    <ul class="card list">
      ${troubles.map((one) => html`<${Trouble} key=${one.trouble.key} ...${one} choose=${choose} />`)}
      ${(all ? findings : findings.slice(0, MOST_SHOWN)).map((one) => html`<${Finding} ...${one} />`)}
      ${findings.length > MOST_SHOWN && html`<li><button class="quiet" aria-expanded=${all} onClick=${() => showAll(!all)}>
        ${all ? "Show fewer" : `Show ${findings.length - MOST_SHOWN} more`}</button></li>`}
    </ul>
  <//>`;
}
