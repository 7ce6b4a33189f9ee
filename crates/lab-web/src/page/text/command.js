// A command in the text: its Run button, and its output, with the book's recording folded below it.

import { html, nothing, render } from "lit-html";
import { perform, send } from "../connection.js";
import { isReady } from "../lab.js";
import { state, update } from "../state.js";
import { button, findAll, iconButton, markPlace, slot } from "../widgets.js";
import { labStatus } from "../workbench/bar.js";
import { mode } from "../workbench/layout.js";

/** @import { Run } from "../protocol.js" */
/** @import { View } from "../widgets.js" */

/**
 * @typedef {object} Command
 * @property {{ chapter: string, step: string, command: number }} address
 * @property {string} line With its prompt.
 * @property {Element | undefined} recording
 * @property {HTMLElement} buttonSlot
 * @property {HTMLElement} outputSlot
 */

/** The width of a character of output and the padding beside a line, in pixels. See text.css. */
const CHARACTER_WIDTH = 7.2;
const PADDING = 32;

/**
 * @param {HTMLElement} element The book's markup for the command.
 * @param {Command["address"]} address
 * @returns {Command}
 */
export function mountCommand(element, address) {
  const parts = findAll(".lab-cmd, .lab-out", element.parentElement ?? element);
  const recording = [parts[parts.indexOf(element) + 1]].find((next) => next?.matches(".lab-out"));
  return {
    address,
    recording,
    line: element.querySelector(".lab-line")?.textContent ?? "",
    buttonSlot: slot(element.querySelector(".lab-copy"), "beforebegin"),
    outputSlot: slot(recording ?? element, "afterend"),
  };
}

/**
 * @param {Command} command
 * @returns {Run | undefined}
 */
export function runOf({ address: { chapter, step, command } }) {
  return state.board[`run:${chapter}/${step}/${command}`];
}

/**
 * @param {Command} command
 * @param {number} width The width of the text's column, in pixels.
 */
export function renderCommand(command, width) {
  const run = runOf(command);
  const label = run?.runs ? "Stop" : "Run";
  command.recording?.classList.toggle("wb-replaced", Boolean(run));

  render(html`<button type="button" class="wb-button wb-run ${run ? "" : "wb-primary"}"
    aria-label="${label}: ${command.line.split("\n")[0]}" @click=${toggle.bind(null, command)}>${label}</button>`, command.buttonSlot);
  render(run ? resultView(command, run, width) : nothing, command.outputSlot);
}

/** @returns {number} The width of the text's column, in pixels. */
export function columnWidth() {
  return document.querySelector("main")?.clientWidth ?? 0;
}

/** @returns {View} The latest output, above the terminal, if it's too wide for the text's column. */
export function wideOutputView() {
  const command = state.wideOutput;
  const run = command && runOf(command);
  if (!run || !needsRoom(run, columnWidth())) {
    return nothing;
  }

  return html`<div class="wb-pane wb-wide-output">
    <div class="wb-head">
      <span class="wb-tabs" title=${command.line}>${command.line}</span>
      ${iconButton("close", "Move the output back to the text", () => update({ wideOutput: null }))}
    </div>
    ${outputView(run)}
  </div>`;
}

/**
 * @param {Command} command
 * @param {MouseEvent} event
 */
function toggle(command, event) {
  // The second click of a double click would stop the command, or run it twice.
  if (event.detail > 1) {
    return;
  }

  if (runOf(command)?.runs) {
    send({ do: "halt", ...command.address });
    return;
  }

  perform({ do: "run", ...command.address });
  update({ reading: command.address.step });
  moveOutput(state.layout.screenReader ? null : command, command);
}

/**
 * Chooses the output above the terminal. The previous one returns to the text, which mustn't move under the pointer.
 * @param {Command | null} wideOutput
 * @param {Command} clicked
 */
async function moveOutput(wideOutput, clicked) {
  const restorePlace = markPlace(clicked.buttonSlot.children[0]);
  await update({ wideOutput });
  restorePlace();
}

/**
 * @param {Run} run
 * @param {number} width
 * @returns {boolean} Whether the output is a table that fits better above the terminal. Other output can wrap.
 */
function needsRoom(run, width) {
  const isCutOff = run.text.split("\n").some((line) => line.length * CHARACTER_WIDTH > width - PADDING);
  return mode() === "beside" && hasColumns(run) && isCutOff;
}

/**
 * @param {Run} run
 * @returns {boolean}
 */
function hasColumns({ text }) {
  return /\S( {3}|\t)/.test(text);
}

/**
 * @param {Command} command
 * @param {Run} run
 * @param {number} width
 * @returns {View}
 */
function resultView(command, run, width) {
  const isWide = needsRoom(run, width);
  const hasMoved = isWide && state.wideOutput === command;
  const move = button(hasMoved ? "Show here" : "Show in full width", () => moveOutput(hasMoved ? null : command, command));

  return html`<div class="wb-result ${run.runs || run.expected ? "" : "wb-failed"}">
    <div class="wb-result-head">
      <span role="status">${summary(run, hasMoved)}</span>${isWide ? move : nothing}
    </div>
    ${run.text && !hasMoved ? outputView(run) : nothing}
  </div>
  ${recordingView(command)}`;
}

/**
 * @param {Run} run
 * @param {boolean} hasMoved
 * @returns {string}
 */
function summary({ runs, expected, stopped, code, text }, hasMoved) {
  if (runs) {
    return isReady() ? "Running…" : labStatus().text;
  }
  if (!expected) {
    return code ? `Failed with exit code ${code}.` : "This succeeded, but it fails in the book.";
  }
  if (hasMoved) {
    return "Your output is on the right →";
  }
  if (stopped) {
    return "You stopped this command.";
  }
  return text ? "Your output" : "Done, with no output.";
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
function outputView(run) {
  return html`<div class="wb-output ${run.runs ? "wb-following" : ""}" tabindex="0" role="group" aria-label="Your output">
    <pre class=${hasColumns(run) ? "" : "wb-wrapped"}>${run.cut ? "…\n" : ""}${run.text}</pre>
  </div>`;
}
