// The layers of each host, hardware to application, as `holdfast health` has them.

import { Dialog, Grid, Section, Sentence, Sign, html, useState } from "./common.js";

const NAMES = { host_os: "host OS", guest_os: "guest OS" };
const TONES = { ok: "ok", warn: "warn", failing: "critical", unknown: "unknown" };
const MOST_FINDINGS = 4;
const nameOf = (layer) => NAMES[layer] ?? layer;
const isFinding = (probe) => !["ok", "unsupported"].includes(probe.state);
const subject = (probe) => probe.object || probe.entity.replace(/^[a-z]+\//, "");

const blank = (hosts) =>
  hosts.map(({ node, layers }) => ({ node, layers: layers.map(({ layer }) => ({ layer, state: "unknown", probes: [], note: "" })) }));

const State = ({ state }) =>
  state === "unsupported"
    ? html`<span class="absent" aria-hidden="true">–</span><span class="unseen">unsupported</span>`
    : html`<${Sign} tone=${TONES[state]} /><span class="word">${state}</span>`;

function Host({ host, open }) {
  const found = host.layers.flatMap((layer) => layer.probes.filter(isFinding).map((probe) => ({ ...probe, layer: layer.layer })));
  const silent = host.layers.every((layer) => layer.note === host.layers[0].note) && host.layers[0].note;
  const lines = [
    host.diagnosis && html`<b>Cause: ${host.diagnosis.cause}.</b> ${host.diagnosis.reason}`,
    !host.diagnosis && silent,
    ...found.slice(0, MOST_FINDINGS).map((one) => html`<span class="state ${TONES[one.state]}">${nameOf(one.layer)}</span>
      ${" "}${subject(one)} (${one.probe}): <${Sentence} text=${one.reason} />`),
    found.length > MOST_FINDINGS && `${found.length - MOST_FINDINGS} more: open a layer`,
  ].filter(Boolean);
  return html`<tr data-host=${host.node}>
      <th scope="row"><div class="name">${host.node}</div></th>
      ${host.layers.map(({ layer, state }) => html`<td data-state=${state}>
        <button class="layer ${state}" aria-haspopup="dialog" onClick=${() => open([host.node, layer])}><${State} state=${state} /></button>
      </td>`)}
    </tr>
    ${lines.length > 0 && html`<tr class="remark"><td></td>
      <td colspan=${host.layers.length}>${lines.map((line) => html`<div>${line}</div>`)}</td></tr>`}`;
}

const Probes = ({ node, layer, close }) => html`
  <${Dialog} title="${node}: ${nameOf(layer.layer)}" close=${close}>
    ${layer.note && html`<p><${Sentence} text=${layer.note} /></p>`}
    <ul class="probes">${layer.probes.map((probe) => html`<li>
      <span class="layer ${probe.state}"><${State} state=${probe.state} /></span>
      <div><b>${probe.probe}</b> <span class="age">${subject(probe)}</span><br /><${Sentence} text=${probe.reason} /></div>
    </li>`)}</ul>
    <p class="age">The same in a terminal: <code>holdfast health node/${node}</code></p>
  <//>`;

export function Layers({ hosts, last, age }) {
  const [opened, open] = useState(null);
  if (!last) return null;
  const shown = hosts ?? blank(last);
  const layer = opened && shown.find(({ node }) => node === opened[0])?.layers.find((one) => one.layer === opened[1]);
  return html`<${Section} id="layers" title="Layers" age=${age}>
    <${Grid} label="Layers by host" kind="layers">
      <thead><tr>
        <th scope="col"><span class="unseen">Host</span></th>
        ${shown[0].layers.map((one) => html`<th scope="col"><div>${nameOf(one.layer)}</div></th>`)}
      </tr></thead>
      <tbody>${shown.map((host) => html`<${Host} key=${host.node} host=${host} open=${open} />`)}</tbody>
    <//>
    ${layer && html`<${Probes} node=${opened[0]} layer=${layer} close=${() => open(null)} />`}
  <//>`;
}
