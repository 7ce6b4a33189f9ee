// The marking page: its frame, its queue, its keys and its terminal.

import { html, nothing, render } from "lit-html";
import { connect } from "../connection.js";
import { onUpdate, state } from "../state.js";
import { Screen } from "../terminal/screen.js";
import { button, findAll, iconButton, message, tabs } from "../widgets.js";
import { call, desk, move, openItem, openTab, position, undo } from "./desk.js";
import { itemView } from "./item.js";
import { classView, filesView, termView } from "./tables.js";

/** @import { Entry, Tab } from "./desk.js" */
/** @import { View } from "../widgets.js" */

/** @type {Tab[]} The first letter of each is its key. */
const TABS = ["Queue", "Class", "Term", "Files"];
/** Laying out a large class's whole queue would take longer than saving a decision. */
const QUEUE_PAGE = 60;
const TABLES = { Class: classView, Term: termView, Files: filesView };
/** @type {Record<string, () => void>} */
const KEYS = { J: () => move(1), K: () => move(-1), U: () => undo(), ...Object.fromEntries(TABS.map((tab) => [tab[0], () => openTab(tab)])) };
/** @type {Record<string, string>} By `classroom::report::Topic`. */
const TOPICS = {
  file: "Whose work is this?",
  conflict: "Markers disagree",
  "not-replayed": "Not replayed yet",
  unreadable: "Unreadable",
  missing: "Not downloaded",
  attempts: "Which attempt counts?",
  changed: "Changed since it was marked",
  replay: "The replay may differ",
  edition: "Another edition or variant",
  draft: "Drafts",
  status: "Time or status in doubt",
  closed: "Too late",
  "course-grade": "Already has a grade",
  settings: "Settings",
  written: "Written answers",
  message: "Messages",
};

/** @type {{ number: number, screen: Screen } | null} */
let terminal = null;

/**
 * @param {number} number
 * @returns {Screen}
 */
function screenOf(number) {
  if (terminal?.number !== number) {
    dropTerminal();
    const screen = new Screen(number, () => {});
    const firstRender = screen.terminal.onRender(() => {
      firstRender.dispose();
      screen.terminal.focus();
    });
    terminal = { number, screen };
  }
  return terminal.screen;
}

function dropTerminal() {
  terminal?.screen.dispose();
  terminal = null;
}

/** @returns {View} */
function terminalView() {
  const [open] = state.board.terminals ?? [];
  if (!open) {
    return nothing;
  }

  const close = () => call({ do: "close" }).then(() => openItem(desk.item?.item));
  return html`<section class="wb-lower terminal" aria-label="Terminal">
    <div class="row"><b>${open.name}</b> <span class="quiet wide">${open.ended ? "Finished. " : ""}Press Shift+Tab, then Enter, to close it.</span>
      ${iconButton("close", "Close the terminal", close)}</div>
    <div class="wb-screen-holder">${screenOf(open.number).element}</div>
  </section>`;
}

/**
 * @param {Entry} entry
 * @param {number} at
 * @param {Entry[]} queue
 * @returns {View}
 */
function entryView({ item, topic, who }, at, queue) {
  const isOpen = item === desk.item?.item;
  return html`${topic === queue[at - 1]?.topic ? nothing : html`<h2>${TOPICS[topic] ?? topic}</h2>`}
    <button aria-current=${isOpen || nothing} tabindex=${isOpen || !at ? 0 : -1} title=${who} @click=${() => openItem(item)}>
      ${who} <span class="quiet">${item.split("/")[1]}</span></button>`;
}

/**
 * @param {Entry[]} queue
 * @returns {View}
 */
function queueView(queue) {
  const start = Math.floor(Math.max(0, position()) / QUEUE_PAGE) * QUEUE_PAGE;
  const end = start + QUEUE_PAGE;
  return html`<nav class="queue" aria-label="Queue">
    ${start ? html`<button @click=${() => openItem(queue[start - 1].item)}><b>${start} earlier…</b></button>` : nothing}
    ${queue.slice(start, end).map(entryView)}
    ${queue[end] ? html`<button @click=${() => openItem(queue[end].item)}><b>${queue.length - end} more…</b></button>` : nothing}
  </nav>`;
}

/** @returns {View} */
function bodyView() {
  const { tab, table, overview, item } = desk;
  if (!overview || (tab !== "Queue" && !table)) {
    const waiting = tab === "Term" ? "Reading every assignment's gradebook…" : "Loading…";
    return html`<main class="empty">${state.error ? nothing : waiting}</main>`;
  }
  if (tab !== "Queue") {
    return html`<main class="sheet">${TABLES[tab](table)}</main>`;
  }

  const done = html`<div class="empty"><h2>Nothing needs you</h2>${button("Get the files to upload", () => openTab("Files"), { primary: true })}</div>`;
  return html`${overview.queue.length ? queueView(overview.queue) : nothing}
    <main>${item ? itemView(item) : overview.queue.length ? nothing : done}${terminalView()}</main>`;
}

/** @returns {View} */
function pageView() {
  const { title = "Marking", author, assignments = [], queue = [] } = desk.overview ?? {};
  /** @param {Event & { currentTarget: HTMLSelectElement }} event */
  const choose = ({ currentTarget }) => location.assign(`?assignment=${encodeURIComponent(currentTarget.value)}`);
  const options = assignments.map((name) => html`<option ?selected=${name === desk.assignment}>${name}</option>`);
  const error = state.connection === "lost" ? "`swarmlab mark` isn't running. Start it again to continue." : state.error;

  return html`<header class="row">
      <h1>${title}</h1>
      ${options.length > 1 ? html`<select aria-label="Assignment" @change=${choose}>${options}</select>` : nothing}
      ${tabs("Views", TABS, desk.tab, openTab, (tab) => (tab === "Queue" ? `Queue (${queue.length})` : tab))}
      ${author ? html`<span class="quiet">Marking as ${author}</span>` : nothing}
    </header>
    <div class="body" aria-busy=${desk.isBusy}>${bodyView()}</div>
    <footer class="row">
      <span class="wide"><span role="alert" class="wb-failure">${message(error ?? "")}</span><span role="status">${state.notice}</span></span>
      <span class="quiet"><kbd>J</kbd> next <kbd>K</kbd> previous <kbd>U</kbd> undo ${TABS.map((tab) => html`<kbd>${tab[0]}</kbd>`)} views</span>
    </footer>`;
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const { target, ctrlKey, metaKey, altKey, repeat } = event;
  if (target instanceof HTMLElement && target.matches("input:not([type=checkbox]), select, textarea")) {
    if (event.key === "Escape" && !target.closest(".terminal")) {
      target.blur();
    }
    return;
  }

  const key = event.key.toUpperCase();
  const control = findAll("[aria-keyshortcuts]").find((element) => element.getAttribute("aria-keyshortcuts") === key);
  if (ctrlKey || metaKey || altKey || repeat || !(control || KEYS[key])) {
    return;
  }
  event.preventDefault();
  control?.focus();
  control?.click();
  KEYS[key]?.();
}

onUpdate(() => {
  document.title = `${desk.overview?.title ?? "Marking"} – swarmlab`;
  render(pageView(), document.body);
});
document.addEventListener("keydown", onKey);
addEventListener("beforeunload", (event) => desk.drafts.size && event.preventDefault());
connect({ connected: dropTerminal, printed: (output) => screenOf(output.terminal).print(output), staysOpen: true });
openItem();
