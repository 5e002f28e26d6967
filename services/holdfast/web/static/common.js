// What all parts of the page use. Text reaches the document only through `html`, which makes text
// nodes of it; the content security policy forbids every way to make markup of a string.

import { useEffect, useRef, useState } from "./vendor/hooks.js";
import htm from "./vendor/htm.js";
import { h } from "./vendor/preact.js";

export const html = htm.bind(h);
export { useEffect, useRef, useState };

// No state is told by its colour alone.
const SIGNS = { ok: "✓", note: "i", warn: "!", critical: "✕", unknown: "?" };

export const Sign = ({ tone }) => html`<span class="sign ${tone}" aria-hidden="true">${SIGNS[tone]}</span>`;

// A wall time in the browser's zone, with the date unless that is today.
export function clock(time, seconds = false) {
  const date = new Date(time);
  if (Number.isNaN(date.getTime())) return "";
  const today = date.toDateString() === new Date().toDateString();
  return date.toLocaleString([], {
    ...(today ? {} : { month: "short", day: "numeric" }),
    ...(seconds ? { second: "2-digit" } : {}),
    hour: "2-digit",
    minute: "2-digit",
    hourCycle: "h23",
  });
}

export function duration(seconds) {
  if (seconds < 90) return `${Math.round(seconds)} s`;
  return seconds < 5400 ? `${Math.round(seconds / 60)} min` : `${(seconds / 3600).toFixed(1)} h`;
}

// Sentences of the cluster name commands in backticks.
export const Sentence = ({ text }) => text.split(/`([^`]+)`/).map((part, at) => (at % 2 ? html`<code>${part}</code>` : part));

export function Command({ text }) {
  const [copied, setCopied] = useState("");
  const copy = () => navigator.clipboard.writeText(text).then(() => setCopied(text), () => {});
  return html`<div class="command">
    <code>${text.split(" ").map((word, at) => html`${at > 0 && " "}<span>${word}</span>`)}</code>
    <button type="button" class="quiet" onClick=${copy}>${copied === text ? "Copied" : "Copy"}</button>
  </div>`;
}

export const Section = ({ id, title, age, tools, children }) => html`
  <section id=${id} aria-labelledby="${id}-title">
    <div class="heading">
      <h2 id="${id}-title">${title}</h2>
      <span class="age">${age === undefined ? "not read yet" : `read ${duration(age)} ago`}</span>
      <div class="tools">${tools}</div>
    </div>
    ${children}
  </section>`;

// Arrow keys move between the buttons of a table, which is therefore one stop for the Tab key.
export function Grid({ label, kind, children }) {
  const table = useRef();
  const buttons = () => [...table.current.querySelectorAll("button")];
  useEffect(() => {
    const all = buttons();
    const stop = all.find((one) => one.getAttribute("tabindex") === "0") ?? all[0];
    for (const one of all) one.tabIndex = one === stop ? 0 : -1;
  });
  const focused = ({ target }) => {
    for (const one of buttons()) one.tabIndex = one === target ? 0 : -1;
  };
  const pressed = (event) => {
    const step = { ArrowUp: [-1, 0], ArrowDown: [1, 0], ArrowLeft: [0, -1], ArrowRight: [0, 1] }[event.key];
    const cell = event.target.closest("td, th");
    if (!step || !cell || event.altKey) return;
    event.preventDefault();
    const { rows } = table.current;
    let [row, column] = [cell.parentElement.rowIndex, cell.cellIndex];
    while (rows[(row += step[0])] && (column += step[1]) >= 0 && column < rows[0].cells.length) {
      const button = rows[row].cells[column]?.querySelector("button");
      if (button) return button.focus();
    }
  };
  return html`<div class="card scrolls">
    <table ref=${table} class=${kind} aria-label="${label}. Arrow keys move between the cells."
      onKeyDown=${pressed} onfocusin=${focused}>${children}</table>
  </div>`;
}

// The browser keeps the focus inside, closes it on Escape, and gives the focus back.
export function Dialog({ title, close, children }) {
  const element = useRef();
  useEffect(() => element.current.showModal(), []);
  return html`<dialog ref=${element} aria-labelledby="dialog-title" onClose=${close}>
    <div class="heading">
      <h2 id="dialog-title">${title}</h2>
      <div class="tools"><button type="button" class="quiet" onClick=${() => element.current.close()}>Close</button></div>
    </div>
    ${children}
  </dialog>`;
}
