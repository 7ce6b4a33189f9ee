// A command in the text: its buttons, how it ended, and the book's recording folded below that.

import { html, nothing, render } from "lit-html";
import { perform, send } from "../connection.js";
import { openInEditor } from "../editor/view.js";
import { refresh } from "../editor/files.js";
import { isReady, startLab } from "../lab.js";
import { ask, state, update } from "../state.js";
import { revealTerminal } from "../terminal/shells.js";
import { button, findAll, slot } from "../widgets.js";
import { labStatus } from "../workbench/bar.js";
import { mode, setLayout } from "../workbench/layout.js";

/** @import { Run } from "../protocol.js" */
/** @import { View } from "../widgets.js" */

/**
 * @typedef {object} Command
 * @property {{ chapter: string, step: string, command: number }} address
 * @property {string} node
 * @property {boolean} changesTabs Whether its step uses several nodes, whose terminals can't all be in view.
 * @property {string} line With its prompt.
 * @property {string | undefined} file The absolute path of the file that it asks the reader to change.
 * @property {Element | undefined} recording
 * @property {HTMLElement} buttonSlot
 * @property {HTMLElement} outputSlot
 */

/** Output that is aligned in columns, which wrapping would destroy. */
const TABLE = /\S( {3}|\t)/;
/** About what a laptop's terminal shows without scrolling. A longer message is easier to read wrapped, in the text. */
const VISIBLE_COLUMNS = 115;

/**
 * @param {HTMLElement} element The book's markup for the command.
 * @param {Command["address"]} address
 * @returns {Command}
 */
export function mountCommand(element, address) {
  const { node = "", edit } = element.dataset;
  const parts = findAll(".lab-cmd, .lab-out, .lab-diff", element.parentElement ?? element);
  const below = [parts[parts.indexOf(element) + 1]].find((next) => next?.matches(":not(.lab-cmd)"));
  const outputSlot = slot(below ?? element, "afterend");
  return {
    address,
    node,
    changesTabs: parts.some(({ dataset }) => (dataset.node ?? node) !== node),
    file: edit?.replace(/^(?!\/)/, "/root/"),
    recording: edit ? undefined : below,
    line: element.querySelector(".lab-line")?.textContent ?? "",
    buttonSlot: slot(edit ? outputSlot : element.querySelector(".lab-copy"), "beforebegin"),
    outputSlot,
  };
}

/**
 * @param {Command} command
 * @returns {Run | undefined}
 */
export function runOf({ address: { chapter, step, command } }) {
  return state.board[`run:${chapter}/${step}/${command}`];
}

/** @param {Command} command */
export function renderCommand(command) {
  const run = runOf(command);
  command.recording?.classList.toggle("wb-replaced", Boolean(run));
  render(buttonsView(command, run), command.buttonSlot);
  render(run ? html`${resultView(command, run)}${recordingView(command)}` : nothing, command.outputSlot);
}

/**
 * @param {Command} command
 * @param {Run | undefined} run
 * @returns {View}
 */
function buttonsView(command, run) {
  const { file, line } = command;
  const action = file ? "Do it for me" : "Run";
  const label = run?.runs ? "Stop" : action;
  const runButton = html`<button type="button" class="wb-button wb-run ${run || file ? "" : "wb-primary"}" ?data-ended=${run?.runs === false}
    aria-label="${label}: ${line.split("\n")[0]}" @click=${toggle.bind(null, command)}>${label}</button>`;
  if (!file) {
    return runButton;
  }
  return html`<div class="wb-actions wb-change">${button("Open in editor", () => edit(command, file), { primary: !run })}${runButton}</div>`;
}

/**
 * @param {Command} command
 * @param {string} file
 */
async function edit({ address: { chapter }, node }, file) {
  if (await startLab({ chapter })) {
    openInEditor(node, file);
  }
}

/**
 * @param {Command} command
 * @param {MouseEvent} event
 */
async function toggle(command, event) {
  const { address, node, file } = command;
  // The second click of a double click would stop the command, or run it twice.
  if (event.detail > 1) {
    return;
  }

  if (runOf(command)?.runs) {
    send({ do: "halt", ...address });
    return;
  }

  const draft = unsavedFile(command);
  if (draft && !(await ask(`You haven't saved \`${draft}\`, so this command won't see your changes. Ctrl+S in the editor saves it.`, "Run it anyway"))) {
    return;
  }
  if (state.hasCoveredPicture && !file) {
    update({ hasCoveredPicture: false });
    setLayout({ upperPane: "cluster" });
  }

  // The `lab` shell has the reader's own privileges, so a book never types into it.
  const usesTerminal = mode() === "beside" && !state.layout.screenReader && !file && node !== "lab";
  update({ reading: address.step });
  await perform({ do: "run", ...address, terminal: usesTerminal ? revealTerminal(node) : undefined });
  if (state.editor.file) {
    refresh();
  }
}

/**
 * @param {Command} command
 * @returns {string | undefined} A file that the command names, and that has unsaved changes.
 */
function unsavedFile({ address, node, line }) {
  const drafts = Object.values(state.drafts).filter((draft) => draft.chapter === address.chapter && draft.node === node);
  return drafts.map(({ path }) => path.replace(/^\/root\//, "")).find((path) => line.split(/\s/).includes(path));
}

/**
 * @param {Command} command
 * @param {Run} run
 * @returns {View}
 */
function resultView(command, run) {
  const hasFailed = !run.runs && !run.expected;
  const hasLongMessage = !TABLE.test(run.text) && run.text.split("\n").some((line) => line.length > VISIBLE_COLUMNS);
  const output = run.text ? outputView(run) : nothing;
  return html`<div class="wb-result ${hasFailed ? "wb-failed" : ""}">
    <div class="wb-result-head"><span role="status">${summary(command, run)}</span></div>
    ${run.typed && run.text && !hasFailed ? html`<details class="wb-recording" ?open=${command.changesTabs || hasLongMessage}>
      <summary>Show it here</summary>${output}</details>` : output}
    ${run.diverted ? html`<div class="wb-result-head">Your terminal wasn't at a new prompt in /root, so this ran in a shell of its own.</div>` : nothing}
  </div>`;
}

/**
 * @param {Command} command
 * @param {Run} run
 * @returns {string}
 */
function summary({ file }, { runs, expected, stopped, code, text, typed }) {
  if (runs) {
    return isReady() ? `Running${typed ? " in the terminal" : ""}…` : labStatus().text;
  }
  if (!expected) {
    return code ? `Failed with exit code ${code}.` : "This succeeded, but it fails in the book.";
  }
  if (stopped) {
    return "You stopped this command.";
  }
  if (!text) {
    return file ? "The file has the change." : "Done, with no output.";
  }
  return typed ? "Your output is in the terminal →" : "Your output";
}

/**
 * @param {Command} command
 * @returns {View}
 */
function recordingView({ recording }) {
  if (!recording) {
    return nothing;
  }

  return html`<details class="wb-recording">
    <summary>The book's output</summary>
    <pre tabindex="0">${recording.textContent}</pre>
  </details>`;
}

/**
 * @param {Run} run
 * @returns {View}
 */
function outputView({ runs, cut, text }) {
  return html`<div class="wb-output ${runs ? "wb-following" : ""}" tabindex="0" role="group" aria-label="Your output">
    <pre class=${TABLE.test(text) ? "" : "wb-wrapped"}>${cut ? "…\n" : ""}${text}</pre>
  </div>`;
}
