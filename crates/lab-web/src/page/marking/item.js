// One answer, student or file, and the controls that decide about it. Only the task is markup; all else is text.

import { html, nothing } from "lit-html";
import { unsafeHTML } from "lit-html/directives/unsafe-html.js";
import { update } from "../state.js";
import { button, message, onSubmit } from "../widgets.js";
import { call, decide, desk, download, openItem, undo } from "./desk.js";

/** @import { Item } from "./desk.js" */
/** @import { View } from "../widgets.js" */

/**
 * @param {Item} item
 * @returns {View}
 */
export function itemView(item) {
  const { who, title, why, points, most, task, answer, replay, checks, kind } = item;
  const transcript = replay.map(([command, output]) => html`<b>${command}</b>${`\n${output}`.trimEnd()}${"\n"}`);
  const lines = answer.split("\n").map((line) => html`<span class=${line.startsWith("#:") ? "quiet" : "typed"}>${line}${"\n"}</span>`);
  const work = kind === "written" ? pane("Answer", answer, html`<p class="prose">${answer}</p>`) : pane("Handed in", answer, html`<pre>${lines}</pre>`);

  return html`<article id="item" tabindex="-1" aria-label=${`${who} ${title}`} data-item=${item.item}>
      <h2>${[who, ...item.partners].join(", ")} <span class="quiet">${title}</span> ${most ? html`<span class="points">${points ?? "–"} of ${most}</span>` : nothing}</h2>
      ${why ? html`<p class="why">${sentence(why)}</p>` : nothing}
      ${item.message ? html`<blockquote class="prose"><b>The student writes: </b>${item.message}</blockquote>` : nothing}
      <div class="panes">
        ${task ? html`<div class="stack">${pane("Task", task, html`${unsafeHTML(task)}`)}
          ${pane("Checks", checks, html`<ul class="checks">${checks.map(checkView)}</ul>`)}</div>` : nothing}
        ${work} ${pane("Replay", replay, html`<pre class="replay">${transcript}</pre>`)}
      </div>
      <div class="panes">${pane("In the submission", item.handed_in, html`${item.handed_in.map((file) => attachmentView(item, file))}`)}</div>
      <div class="panes">
        ${pane("Notes", item.notes, html`<ul>${item.notes.map((note) => html`<li>${message(note)}</li>`)}</ul>`)}
        ${pane("Files", kind === "answer" || kind === "written" ? [] : item.files, html`<ul>${item.files.map(fileView)}</ul>`)}
        ${pane("History", item.history, html`<ul>${item.history.map(eventView)}</ul>`)}
      </div>
    </article>
    <div class="controls">${controlsView(item)}</div>`;
}

/**
 * @param {Item} item
 * @returns {View}
 */
function controlsView(item) {
  if (item.kind === "setting") {
    return html`<div class="row">${keyButton("A", "Dismiss", () => decide("accept"))}</div>`;
  }
  return item.kind === "file" ? fileControls() : markControls(item);
}

/**
 * @param {string} clause It may start with an id or a file's name, which must stay as it is.
 * @returns {View}
 */
export function sentence(clause) {
  return message(`${clause.replace(/^(the|this|there|it|a|an|all|upload|import)\b/, (word) => word[0].toUpperCase() + word.slice(1))}.`);
}

/**
 * @param {string} title
 * @param {{ length: number }} content The pane is left out if this is empty.
 * @param {View} body
 * @returns {View}
 */
function pane(title, content, body) {
  return content.length ? html`<section><h3>${title}</h3><div>${body}</div></section>` : nothing;
}

/**
 * @param {Item["checks"][number]} check
 * @returns {View}
 */
function checkView({ words, status, expected, seen }) {
  return html`<li data-status=${status}>${message(words)} <span class="wb-spoken">${status}</span>
    ${status === "pass" ? nothing : html`<dl><dt>wanted</dt><dd>${message(expected)}</dd><dt>found</dt><dd>${message(seen)}</dd></dl>`}</li>`;
}

/**
 * @param {Item} item
 * @param {import("./desk.js").Attachment} file
 * @returns {View}
 */
function attachmentView({ item, kind }, { path, bytes, is_sheet: isSheet, text }) {
  const save = () => download({ do: "attachment", item, path }, path.split("/").at(-1) ?? path);
  const name = html`${path} <span class="quiet">${Math.ceil(bytes / 1024)} KiB</span> <button class="link" @click=${save}>Download</button>`;
  if (text === null) {
    return html`<p>${name}</p>`;
  }
  return html`<details ?open=${kind === "written" && !isSheet}><summary>${name}</summary><pre>${text}</pre></details>`;
}

/**
 * @param {import("./desk.js").Submitted} file
 * @returns {View}
 */
function fileView({ id, path, status }) {
  return html`<li><button class="link" @click=${() => openItem(id)}>${path}</button>: ${message(status)}</li>`;
}

/**
 * @param {Item["history"][number]} event
 * @returns {View}
 */
function eventView({ time, text, undo: id }) {
  return html`<li><span class="quiet">${localTime(time)}</span> ${message(text)}
    ${id ? html`<button class="link" @click=${() => undo(id)}>Undo</button>` : nothing}</li>`;
}

/**
 * @param {string} time
 * @returns {string}
 */
export function localTime(time) {
  return new Date(time).toLocaleString([], { dateStyle: "medium", timeStyle: "short" });
}

/**
 * main.js presses the control whose `aria-keyshortcuts` has the key.
 * @param {string} key
 * @param {string | View} label
 * @param {() => unknown} action
 * @returns {View}
 */
function keyButton(key, label, action) {
  return html`<button type="button" class="wb-button ${key === "A" ? "wb-primary" : ""}" aria-keyshortcuts=${key}
    @click=${() => action()}><kbd>${key}</kbd> ${label}</button>`;
}

/**
 * @param {string} name
 * @returns {string}
 */
function field(name) {
  return /** @type {HTMLInputElement | null} */ (document.querySelector(`[name=${name}]`))?.value ?? "";
}

/**
 * @param {Item} item
 * @returns {View}
 */
function markControls(item) {
  const { kind, presets, alike, nodes } = item;
  const shortcuts = presets.map(([points, comment], at) =>
    keyButton(`${at + 1}`, html`<b>${points} of ${item.most}</b> ${comment}`, () => decide({ give: `${points}` }, comment)));
  const accept = item.item.endsWith(":message") ? "Mark as read" : item.why ? `Accept ${item.points ?? ""}` : "Use the calculated points";
  /** @param {Event & { currentTarget: HTMLInputElement }} event */
  const keep = ({ currentTarget: { value } }) => (value ? desk.drafts.set(item.item, value) : desk.drafts.delete(item.item));

  return html`${presets.length ? html`<div class="row">${shortcuts}</div>` : nothing}
    ${item.can_accept ? html`<div class="row">${keyButton("A", accept, () => decide("accept"))}
      ${item.why ? html`<span class="quiet">This ${item.accepting}.</span>` : nothing}</div>` : nothing}
    <form class="row" autocomplete="off" @submit=${onSubmit(({ points }) => decide({ give: points }))}>
      <label><kbd>P</kbd> ${kind === "student" ? "Total" : "Points"}
        <input name="points" required inputmode="decimal" size="4" aria-keyshortcuts="P"></label>
      <label class="wide">Comment <input name="comment" maxlength="2000" placeholder="The student reads this"
        value=${desk.drafts.get(item.item) ?? ""} @input=${keep}></label>
      <button class="wb-button">Save</button>
    </form>
    ${item.needs_date ? dateForm() : nothing}
    <div class="row">
      ${kind === "student" ? button("Excuse from this assignment", () => decide("excuse")) : nothing}
      ${kind === "answer" && item.points === null ? keyButton("R", "Replay the missing answers", () => call({ do: "grade" })) : nothing}
      ${nodes.length ? keyButton("O", "Open this cluster", () => call({ do: "shell", item: item.item, node: field("node") || nodes[0] })) : nothing}
      ${nodes.length > 1 ? html`<label>on <select name="node">${nodes.map((node) => html`<option>${node}</option>`)}</select></label>` : nothing}
      ${alike.length ? html`<label title=${alike.map(([name]) => name).join(", ")}>${toggle("G", "together")}
        Also mark ${alike.length} more ${kind === "written" ? "with the same words" : "that failed in the same way"}</label>` : nothing}
      ${item.partners.length ? html`<label>${toggle("L", "alone")} Only for ${item.who}</label>` : nothing}
    </div>`;
}

/**
 * @param {string} key
 * @param {"together" | "alone"} setting
 * @returns {View}
 */
function toggle(key, setting) {
  const flip = () => {
    desk[setting] = !desk[setting];
    update({});
  };
  return html`<kbd>${key}</kbd> <input type="checkbox" aria-keyshortcuts=${key} .checked=${desk[setting]} @change=${flip}>`;
}

/** @returns {View} */
function dateForm() {
  return html`<form class="row" autocomplete="off" @submit=${onSubmit(({ time }) => decide({ date: time }))}>
      <label><kbd>D</kbd> Handed in at <input name="time" required placeholder="YYYY-MM-DD HH:MM" aria-keyshortcuts="D"></label>
      <button class="wb-button">Set the time</button>
    </form>`;
}

/** @returns {View} */
function fileControls() {
  const students = [...(desk.overview?.students ?? [])].sort((one, other) => Number(one[2]) - Number(other[2]));
  const options = students.map(([id, name, hasWork]) => html`<option value=${id}>${name}${hasWork ? "" : " (nothing handed in)"}</option>`);

  return html`<form class="row" autocomplete="off" @submit=${onSubmit(({ student }) => decide({ assign: student }))}>
      <label class="wide"><kbd>S</kbd> Student <input name="student" list="students" required aria-keyshortcuts="S" placeholder="Name or id"></label>
      <datalist id="students">${options}</datalist>
      <button class="wb-button wb-primary">Assign</button>
      ${keyButton("W", "Withdraw", () => decide("withdraw"))}
    </form>
    ${dateForm()}`;
}
