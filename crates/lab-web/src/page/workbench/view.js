// The workbench beside the text, with its panes, dialogs and messages.

import { html, nothing, render } from "lit-html";
import { classDialog } from "../class.js";
import { send } from "../connection.js";
import { editorView } from "../editor/view.js";
import { previewDialog } from "../online/preview.js";
import { pictureView } from "../picture/view.js";
import { seatView } from "../seat.js";
import { onUpdate, state, update } from "../state.js";
import { offerCommand, showTerminal } from "../terminal/shells.js";
import { terminalsView } from "../terminal/view.js";
import { button, findAll, iconButton, markPlace, message, slot, tabs } from "../widgets.js";
import { workDialog } from "../work/dialog.js";
import { barView, labStatus } from "./bar.js";
import { NARROW, isVisible, maximizeButton, mode, showPane, showText, splitter } from "./layout.js";

/** @import { View } from "../widgets.js" */

const TITLES = { terminal: "Terminal", cluster: "Cluster", editor: "Editor" };

/** @type {Element | null} Where Alt+L returns to. */
let placeInText = null;

export function mountWorkbench() {
  const root = slot(document.body, "beforeend");
  onUpdate(() => {
    makeRoom();
    render(workbenchView(), root);
    root.querySelectorAll("dialog").forEach(toggleDialog);
  });
  NARROW.addEventListener("change", () => update({}));

  // mdBook turns the page on arrow keys and swipes, and the book's script rewrites what is copied.
  for (const name of ["keydown", "copy", "touchstart"]) {
    root.addEventListener(name, (event) => event.stopPropagation(), { passive: true });
  }
  window.addEventListener("keydown", (event) => onShortcut(event, root), { capture: true });
}

/** Fits the book's own page to the workbench. */
function makeRoom() {
  const page = document.documentElement;
  const width = `${state.layout.width}%`;
  if (page.dataset.workbench === mode() && page.style.getPropertyValue("--wb-width") === width) {
    return;
  }

  const restorePlace = markPlace(findAll("main > *").find((block) => block.getBoundingClientRect().top > 0));
  page.dataset.workbench = mode();
  page.style.setProperty("--wb-width", width);
  page.toggleAttribute("data-covered", mode() in TITLES);
  document.getElementById("mdbook-body-container")?.toggleAttribute("inert", mode() in TITLES);

  // Beside the workbench, the sidebar takes room from the panes. Its own button would store that the reader closed it.
  const sidebarToggle = document.getElementById("mdbook-sidebar-toggle-anchor");
  if (mode() === "beside" && sidebarToggle instanceof HTMLInputElement) {
    sidebarToggle.checked = false;
    page.classList.remove("sidebar-visible");
    document.getElementById("mdbook-sidebar")?.style.setProperty("display", "none");
    document.getElementById("mdbook-sidebar-toggle")?.setAttribute("aria-expanded", "false");
  }
  restorePlace();
}

/** @param {HTMLDialogElement} dialog Open while it has content. */
function toggleDialog(dialog) {
  if (!dialog.childElementCount) {
    dialog.close();
  } else if (!dialog.open) {
    dialog.showModal();
  }
}

/**
 * Alt+L moves the focus from the text to the terminal and back. On a Mac, those keys type "¬".
 * @param {KeyboardEvent} event
 * @param {HTMLElement} root
 */
async function onShortcut(event, root) {
  if (!event.altKey || event.ctrlKey || !["l", "L", "¬"].includes(event.key)) {
    return;
  }
  event.preventDefault();
  event.stopPropagation();

  if (!root.contains(document.activeElement)) {
    placeInText = document.activeElement;
    showTerminal();
    return;
  }

  await showText();
  const controls = findAll("main :is(a, button, summary, input, [tabindex])");
  const firstInView = controls.find((control) => control.getBoundingClientRect().top > 0);
  (controls.find((control) => control === placeInText) ?? firstInView)?.focus();
}

/** @returns {View} */
function workbenchView() {
  const upper = isVisible("editor") ? "editor" : "cluster";
  const height = upper === "editor" ? "editorHeight" : "clusterHeight";

  return html`<aside class="wb" aria-label="Workbench" ?hidden=${mode() === "closed"}>
      ${splitter("width", "Width of the workbench")} ${seatView()} ${barView()}
      <p class="wb-unsaved" role="alert" ?hidden=${!state.storageProblem}>${state.storageProblem}</p>
      <div class="wb-panes">
        <div class="wb-pane wb-upper" style="flex-basis: ${state.layout[height]}%" ?hidden=${!isVisible(upper)}>
          <div class="wb-head">
            ${tabs("Upper pane", /** @type {const} */ (["cluster", "editor"]), upper, showPane, (pane) => TITLES[pane])}
            ${maximizeButton(upper)}
          </div>
          <div class="wb-cluster" role="tabpanel" aria-label="Cluster" tabindex="0" ?hidden=${upper !== "cluster"}>
            ${isVisible("cluster") ? clusterView() : nothing}
          </div>
          <div class="wb-editor" role="tabpanel" aria-label="Editor" ?hidden=${upper !== "editor"}>${editorView()}</div>
        </div>
        ${splitter(height, `Height of the ${upper}`)}
        <div class="wb-lower" ?hidden=${!isVisible("terminal")}>${terminalsView()}</div>
      </div>
    </aside>
    ${launcherView()}
    <div class="wb-errors" role="alert">${errorsView()}</div>
    <dialog class="wb-dialog" aria-label="Live class" @cancel=${() => update({ joining: null })}>${classDialog()}</dialog>
    <dialog class="wb-dialog" aria-label="Your work" @cancel=${() => update({ workDialog: null })}>${workDialog()}</dialog>
    <dialog class="wb-dialog wb-preview" aria-label="Published port" @cancel=${() => update({ preview: null })}>${previewDialog()}</dialog>
    <dialog class="wb-dialog" aria-label="Confirm" @cancel=${() => state.question?.answer(false)}>${questionView()}</dialog>`;
}

/** @returns {View} */
function clusterView() {
  const { board } = state;
  if (!board.picture) {
    return html`<p class="wb-empty">While a lab is running, its nodes, services and tasks appear here.</p>`;
  }

  /** @param {typeof state.picture} changes */
  const setUi = (changes) => update({ picture: { ...state.picture, ...changes } });
  return pictureView({ picture: board.picture, board, ui: state.picture, watched: state.watched, setUi, send, offerCommand });
}

/** @returns {View} The way to the workbench where it isn't beside the text. */
function launcherView() {
  const { kind, text } = labStatus();
  if (NARROW.matches) {
    const panes = /** @type {const} */ (["terminal", "cluster", "editor"]);
    return html`<nav class="wb-switcher" aria-label="Views">
      ${mode() === "closed" ? seatView() : nothing}
      <p class="wb-status" data-kind=${kind} ?hidden=${mode() !== "closed" || kind === "on" || kind === "off"}>${text}</p>
      ${button("Text", showText, { pressed: mode() === "closed" })}
      ${panes.map((pane) => button(TITLES[pane], () => showPane(pane), { pressed: mode() === pane }))}
    </nav>`;
  }

  return html`<nav class="wb-launcher" aria-label="Views" data-kind=${kind} ?hidden=${mode() !== "closed"}>
    ${mode() === "closed" ? seatView() : nothing} ${button("Workbench", showTerminal, { title: "Alt+L" })}
  </nav>`;
}

/** @returns {View} */
function errorsView() {
  const problem = state.error ?? state.board.trouble;
  const text = problem ?? state.notice;
  if (!text) {
    return nothing;
  }
  return html`<div class="wb-error ${problem ? "" : "wb-notice"}">
    <p tabindex="0">${message(text)}</p>
    ${text === state.board.trouble ? nothing : iconButton("close", "Dismiss", () => update({ error: null, notice: null }))}
  </div>`;
}

/** @returns {View} */
function questionView() {
  if (!state.question) {
    return nothing;
  }

  const { text, action, answer } = state.question;
  return html`<p>${message(text)}</p>
    <div class="wb-actions">${button("Cancel", () => answer(false))} ${button(action, () => answer(true), { primary: true })}</div>`;
}
