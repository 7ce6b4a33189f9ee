// The dialog "Your work": where the work is kept, export and import, and starting the online book over.

import { html, nothing } from "lit-html";
import { machine } from "../connection.js";
import { discardMachine } from "../online/book.js";
import { serviceWorker } from "../online/edition.js";
import { evictionWarning, requestPersistence } from "../online/eviction.js";
import { IS_HOSTED, IS_ONLINE } from "../site.js";
import { ask, state, update } from "../state.js";
import { remember } from "../storage.js";
import { button } from "../widgets.js";
import { exportWork, importWork } from "./file.js";

/** @import { View } from "../widgets.js" */

/** @returns {View} */
export function workButton() {
  return button("Your work", openDialog, { title: IS_ONLINE ? "Export, import or start over" : "Export or import" });
}

/** @returns {View} */
export function workDialog() {
  if (!state.workDialog) {
    return nothing;
  }

  return html`<h2>Your work</h2>
    ${IS_ONLINE ? storageView(state.workDialog) : nothing}
    ${row(button("Export", closing(exportWork), { primary: true }), "Download your progress, quiz results, homework and the files in /root on the nodes.")}
    ${IS_HOSTED ? nothing : row(button("Import", () => document.getElementById("wb-import")?.click()), "Continue from a file that a browser or an installed swarmlab exported.")}
    <input id="wb-import" type="file" accept=".json" hidden @change=${onChosen}>
    ${IS_ONLINE ? row(button("Rebuild", closing(rebuild)), "Replace a lab that no longer responds. Keeps your progress and files.") : nothing}
    ${IS_ONLINE ? row(button("Start over", closing(startOver)), "Erase all of your work on this book.") : nothing}
    <div class="wb-actions">${button("Close", closing(() => {}))}</div>`;
}

/**
 * @param {StorageEstimate} estimate
 * @returns {View}
 */
function storageView({ usage = 0, quota }) {
  const megabytes = (/** @type {number} */ bytes) => `${Math.round(bytes / 1e6).toLocaleString("en")} MB`;
  const leftOut = machine()?.autosave?.work?.left_out ?? [];
  const advice = evictionWarning() ?? "Browsers may clear their storage, so export it now and then.";
  const sentences = [
    state.storageProblem ?? `Your work is saved in this browser as you go. ${advice}`,
    quota && `This site uses ${megabytes(usage)} of the ${megabytes(quota)} that the browser allows.`,
    serviceWorker() ? "The pages that you have opened work offline." : "The book can't work offline here, because that needs HTTPS and a service worker (in Firefox, version 147).",
  ];

  return html`<p>${sentences.filter(Boolean).join(" ")}</p>
    ${leftOut.length ? html`<p class="wb-warning">${["Exports and new editions leave out:", ...leftOut].join("\n")}</p>` : nothing}`;
}

/**
 * @param {View} control
 * @param {string} explanation
 * @returns {View}
 */
function row(control, explanation) {
  return html`<div class="wb-work-row">${control}<span>${explanation}</span></div>`;
}

async function openDialog() {
  update({ workDialog: (await navigator.storage?.estimate?.().catch(() => null)) ?? {} });

  if (IS_ONLINE) {
    await requestPersistence({ mayPrompt: true });
    update({});
  }
}

/**
 * @param {() => unknown} action
 * @returns {() => unknown} The action, after closing the dialog, which would cover its messages.
 */
function closing(action) {
  return () => update({ workDialog: null }).then(action);
}

/** @param {{ target: HTMLInputElement }} event */
function onChosen({ target }) {
  const file = target.files?.[0];
  closing(() => file && importWork(file))();
}

async function rebuild() {
  const warning = "This deletes the clusters of all chapters, with their services and volumes. They are rebuilt from the steps you finished.";
  if ((await ask(`${warning} ${state.storageProblem ?? ""}`, "Rebuild")) && (await discardMachine({ keepsWork: true }))) {
    location.reload();
  }
}

async function startOver() {
  const warning = "This erases your progress, quiz results, files and homework in all chapters. To keep a copy, cancel and export your work.";
  if ((await ask(warning, "Erase everything")) && (await discardMachine({ keepsWork: false }))) {
    ["quizzes", "drafts", "editor"].forEach((name) => remember(name, {}));
    location.reload();
  }
}
