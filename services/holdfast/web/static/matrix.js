// Groups down, places across. A cell, a group and a host each open their actions.

import { Grid, Section, Sentence, clock, html, useState } from "./common.js";

const WORDS = { unable: "not ready", doubtful: "last choice" };
const MANY_ROWS = 12;
const MANY_COLUMNS = 5;

// The names that were last known, without any state.
const blank = ({ columns, rows }) => ({
  offers: [],
  columns: columns.map(({ name, host }) => ({ name, host, state: "unknown", tone: "unknown", offers: [] })),
  rows: rows.map(({ name, cells }) => ({
    name,
    offers: [],
    cells: cells.map(({ state }) => ({ state: state === "never" ? state : "unknown" })),
  })),
});

function Place({ column, choose }) {
  const content = html`<span class="name">${column.name}</span>
    <span class="state ${column.tone}">${column.state}${column.leads && html`<span class="leads"> leads</span>`}</span>`;
  const open = () => choose({ title: `Host ${column.name}`, offers: column.offers });
  return html`<th scope="col" class=${column.host ? "" : "witness"} data-place=${column.name}>
    ${column.offers.length ? html`<button aria-haspopup="dialog" onClick=${open}>${content}</button>` : html`<div>${content}</div>`}
  </th>`;
}

function Cell({ row, column, cell, choose }) {
  if (cell.state === "never") return html`<td class="never"><span class="unseen">does not run here</span></td>`;
  const word = cell.word ?? WORDS[cell.state] ?? cell.state;
  const moves = row.offers.length > 0 && row.owner !== column.name;
  const offers = moves ? [{ label: "Switchover", action: { kind: "switchover", group: row.name, node: column.name, seen: row.seen } }] : row.offers;
  const rehearsal = cell.rehearsal && `rehearsal ${cell.rehearsal}`;
  const about = [cell.why && `${word}: ${cell.why}`, rehearsal].filter(Boolean).join("; ");
  const open = () => choose({ title: `${row.name} on ${column.name}`, about, offers });
  const since = cell.state === "active" && row.since && `since ${clock(row.since)}`;
  const more = [cell.why ?? since, rehearsal].filter(Boolean).join("; ");
  return html`<td data-place=${column.name} data-state=${cell.state}>
    <button class="cell ${cell.state}" aria-haspopup="dialog" title=${more} disabled=${!offers.length} onClick=${open}>
      <span class="word">${word}</span> <span class="more">${more}</span>
    </button>
  </td>`;
}

function Row({ row, columns, choose }) {
  const open = () => choose({ title: `Group ${row.name}`, about: row.why && `${row.state}: ${row.why}`, offers: row.offers });
  // Without an owner, no cell says why the group does not run.
  const alone = row.why && !row.cells.some((cell) => cell.why === row.why);
  return html`<tr data-group=${row.name}>
      <th scope="row"><button aria-haspopup="dialog" title=${row.why} disabled=${!row.offers.length} onClick=${open}>
        <span class="name">${row.name}</span> ${row.state && html`<span class="state ${row.tone}">${row.state}</span>`}
        ${row.owner && html`<span class="owner">on ${row.owner}</span>`}
      </button></th>
      ${row.cells.map((cell, at) => html`<${Cell} row=${row} column=${columns[at]} cell=${cell} choose=${choose} />`)}
    </tr>
    ${alone && html`<tr class="remark"><td></td><td colspan=${columns.length}><div><${Sentence} text=${row.why} /></div></td></tr>`}`;
}

export function Matrix({ matrix, last, age, choose }) {
  const [filter, setFilter] = useState("");
  if (!last) return null;
  const { columns, rows, offers } = matrix ?? blank(last);
  const many = rows.length > MANY_ROWS;
  const shown = rows.filter((row) => !many || row.name.toLowerCase().includes(filter.trim().toLowerCase()));
  const tools = html`
    ${many && html`<input type="search" aria-label="Filter the groups by name" placeholder="Filter ${rows.length} groups"
      value=${filter} onInput=${(event) => setFilter(event.target.value)} />`}
    ${offers.map((one) => html`<button aria-haspopup="dialog" title=${one.command}
      onClick=${() => choose({ title: "The whole cluster", offers: [one] })}>${one.label}…</button>`)}`;
  return html`<${Section} id="groups" title="Groups" age=${age} tools=${tools}>
    <${Grid} label="Groups by place" kind="matrix ${columns.length > MANY_COLUMNS ? "dense" : ""}">
      <thead><tr>
        <th scope="col"><span class="unseen">Group</span></th>
        ${columns.map((column) => html`<${Place} key=${column.name} column=${column} choose=${choose} />`)}
      </tr></thead>
      <tbody>${shown.map((row) => html`<${Row} key=${row.name} row=${row} columns=${columns} choose=${choose} />`)}</tbody>
    <//>
  <//>`;
}
