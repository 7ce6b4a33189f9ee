// The class by exercise, the term by student, and the files that came in and go out.

import { html, nothing } from "lit-html";
import { saveFile } from "../bytes.js";
import { update } from "../state.js";
import { button, message } from "../widgets.js";
import { desk, download, openItem } from "./desk.js";
import { localTime, sentence } from "./item.js";

/** @import { View } from "../widgets.js" */
/** @typedef {{ id: string, name: string, total: string, cells: [text: string, outcome: string][] }} Row */
/**
 * @typedef {{ student: string, name: string, exported: string, written: string[], mark: string, remedy: string }} Difference
 * @typedef {{ export: string, made: string | null, differences: Difference[] }} Published
 */

const CONFIRM = "A grade after “or” was in a file that was written since. After an upload, pass a new export to `swarmlab mark publish`.";

/**
 * @param {{ exercises: { id: string, title: string, most: number }[], most: number, rows: Row[] }} table
 * @returns {View}
 */
export function classView({ exercises, most, rows }) {
  /** @type {(item: string, text: string, outcome: string) => View} */
  const cell = (item, text, outcome) => html`<td data-outcome=${outcome}>
    <button class="link" aria-label="${item}: ${text}" @click=${() => openItem(item)}>${outcome === "unanswered" && text === "0" ? "–" : text}</button></td>`;
  const solved = exercises.map((_, at) => rows.filter(({ cells }) => cells[at][1] === "solved").length);

  return html`${filterView()}<table class="marks">
    <thead><tr><th>Student</th>
      ${exercises.map((one, at) => html`<th>${one.title}<small>of ${one.most}; ${solved[at]} solved</small></th>`)}
      <th>Total<small>of ${most}</small></th></tr></thead>
    <tbody>${rows.filter(({ id, name }) => matches(id, name)).map(({ id, name, cells, total }) => html`<tr>${studentCell(id, name)}
      ${cells.map(([text, outcome], at) => cell(`${id}/${exercises[at].id}`, text, outcome))} ${cell(id, total, total)}</tr>`)}</tbody>
  </table>`;
}

/**
 * @param {{ rows: string[][], csv: string }} table A row starts with the id, the name and the email address.
 * @returns {View}
 */
export function termView({ rows: [header, ...rows], csv }) {
  return html`${filterView(button("Download term.csv", () => saveFile("term.csv", "text/csv", csv)))}<table class="marks">
    <thead><tr><th>Student</th>${header.slice(3).map((title) => html`<th>${title}</th>`)}</tr></thead>
    <tbody>${rows.filter(([id, name]) => matches(id, name)).map(([id, name, , ...cells]) => html`<tr>${studentCell(id, name)}
      ${cells.map((text) => html`<td data-outcome=${text || "open"}>${text || "open"}</td>`)}</tr>`)}</tbody>
  </table>`;
}

/**
 * @param {{ uploads: [name: string, advice: string][], warnings: string[], undecided: string[], published: Published[],
 *   advice: Record<string, string>, files: import("./desk.js").Submitted[] }} table
 * @returns {View}
 */
export function filesView({ uploads, warnings, undecided, published, advice, files }) {
  const open = `${undecided.length} ${undecided.length === 1 ? "mark is" : "marks are"} still open`;
  return html`<h2>To upload</h2>
    ${[...(undecided.length ? [open] : []), ...warnings].map((text) => html`<p class="why">${sentence(text)}</p>`)}
    ${uploads.map(([name, use]) => html`<p class="upload">${button(`Download ${name}`, () => download({ do: "download", name }, name))}
      <span>${sentence(use)}</span></p>`)}
    ${filterView()} ${published.map((system) => publishedView(system, advice))}
    <h2>Handed in</h2>
    <table>
      <thead><tr><th>File</th><th>From</th><th>Added</th><th>Status</th></tr></thead>
      <tbody>${files.filter(({ path, status }) => matches(path, status)).map(({ id, path, source, added, status }) => html`<tr>
        <td><button class="link" @click=${() => openItem(id)}>${path}</button></td>
        <td>${source}</td><td>${localTime(added)}</td><td>${message(status)}</td></tr>`)}</tbody>
    </table>`;
}

/**
 * @param {Published} system
 * @param {Record<string, string>} advice By remedy.
 * @returns {View}
 */
function publishedView({ export: name, made, differences }, advice) {
  const rows = differences.filter((one) => matches(one.student, one.name)).map((one) => html`<tr>${studentCell(one.student, one.name)}
    <td>${[one.exported || "nothing", ...one.written].join(" or ")}</td>
    <td data-outcome=${one.mark}><button class="link" @click=${() => openItem(one.student)}>${one.mark}</button></td>
    <td>${advice[one.remedy]}</td></tr>`);

  return html`<h2>Compared with ${name} <small>${made ? `saved ${localTime(made)}` : ""}</small></h2>
    ${differences.length ? html`<p class="quiet">${message(CONFIRM)}</p><table class="differences">
      <thead><tr><th>Student</th><th>In the course system</th><th>Mark</th><th>What to do</th></tr></thead>
      <tbody>${rows}</tbody></table>` : html`<p>The course system has these marks.</p>`}`;
}

/**
 * @param {string} id
 * @param {string} name
 * @returns {View}
 */
function studentCell(id, name) {
  return html`<th scope="row">${name} ${name === id ? nothing : html`<span class="quiet">${id}</span>`}</th>`;
}

/**
 * @param {View} [beside]
 * @returns {View}
 */
function filterView(beside = nothing) {
  /** @param {Event & { currentTarget: HTMLInputElement }} event */
  const onInput = ({ currentTarget }) => {
    desk.filter = currentTarget.value.toLowerCase();
    update({});
  };
  return html`<p class="row"><label><kbd>/</kbd> Find <input type="search" aria-keyshortcuts="/" @input=${onInput}></label>${beside}</p>`;
}

/**
 * @param {string[]} texts
 * @returns {boolean}
 */
function matches(...texts) {
  return texts.some((text) => text.toLowerCase().includes(desk.filter));
}
