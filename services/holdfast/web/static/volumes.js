// The copies of each volume, as `holdfast volume status` has them.

import { Section, Sentence, Sign, html } from "./common.js";

const COLUMNS = ["Volume", "Node", "Role", "State", "Behind", "Details"];

// The names that were last known, without any state.
const blank = (copies) => copies.map(({ volume, node }) => ({ volume, node, state: "unknown", tone: "unknown", details: [], share: null }));

const Copy = ({ first, volume, node, role, state, tone, behind, details, share }) => html`
  <tr class=${first ? "first" : ""} data-volume=${volume} data-node=${node}>
    <th scope="row"><span class=${first ? "name" : "unseen"}>${volume}</span></th>
    <td>${node}</td>
    <td class="role">${role}</td>
    <td><span class="standing ${tone}"><${Sign} tone=${tone} /><span class="word">${state}</span></span></td>
    <td class="behind">${behind || null}</td>
    <td class="details">
      ${share !== null && html`<progress value=${share} aria-label="${volume} on ${node}"></progress>`}
      ${details.map((text) => html`<div><${Sentence} text=${text} /></div>`)}
    </td>
  </tr>`;

export function Volumes({ copies, last, age }) {
  if (!last?.length) return null;
  const shown = copies ?? blank(last);
  return html`<${Section} id="volumes" title="Volumes" age=${age}>
    <div class="card"><table class="copies" aria-label="Copies by volume">
      <thead><tr>${COLUMNS.map((name) => html`<th scope="col">${name}</th>`)}</tr></thead>
      <tbody>${shown.map((one, at) => html`
        <${Copy} key="${one.volume} ${one.node}" ...${one} first=${one.volume !== shown[at - 1]?.volume} />`)}</tbody>
    </table></div>
  <//>`;
}
