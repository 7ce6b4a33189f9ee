// The bar above the panes: which lab runs, the score, and the buttons that start and stop it.

import { html, nothing } from "lit-html";
import { handButton } from "../class.js";
import { NOT_CONNECTED } from "../connection.js";
import { CHAPTER, PRACTICE, isOpen, openHandout, pageTarget, resumeLab, startLab, startOver, stopLab } from "../lab.js";
import { resumeOrOpenIncident } from "../practice/view.js";
import { IS_ONLINE } from "../site.js";
import { state } from "../state.js";
import { button, findAll, iconButton } from "../widgets.js";
import { workButton } from "../work/dialog.js";
import { hideWorkbench } from "./layout.js";

/** @import { View } from "../widgets.js" */

/** @returns {{ kind: "on" | "off" | "preparing" | "lost", text: string }} */
export function labStatus() {
  const { lab, activity, paused } = state.board;
  if (state.connection === "lost") {
    return { kind: "lost", text: NOT_CONNECTED };
  }
  if (state.loading || lab?.state === "preparing") {
    return { kind: "preparing", text: state.loading ?? activity ?? "Preparing the lab…" };
  }
  if (lab?.state === "on") {
    return { kind: "on", text: `Running: ${lab.title}` };
  }
  return { kind: "off", text: state.pausedBecause ?? paused ?? "No lab is running" };
}

/** @returns {View} */
export function barView() {
  const { kind, text } = labStatus();
  // An exam's tasks are started and finished in its text, and the book's labs are closed.
  if (state.board.seat?.exam) {
    return html`<div class="wb-bar">
      <span class="wb-status" data-kind=${kind} role="status">${text}</span> ${handButton()} ${iconButton("hide", "Hide the workbench", hide)}
    </div>`;
  }

  const runsOtherLab = kind === "on" && Boolean(CHAPTER || openHandout()) && !isOpen(pageTarget());
  const canStartOver = CHAPTER && !runsOtherLab && (kind === "on" || state.progress?.last);

  return html`<div class="wb-bar">
    <span class="wb-status" data-kind=${kind} role="status">${text}</span>
    ${runsOtherLab ? button("Switch to this page's lab", () => startLab(pageTarget()), { primary: true }) : scoreView()}
    ${handButton()} ${canStartOver ? button("Start over", startOver, { busy: kind === "preparing", title: "Discard your progress in this chapter, and everything on its nodes" }) : nothing}
    ${IS_ONLINE ? workButton() : nothing} ${powerButton(kind)} ${iconButton("hide", "Hide the workbench", hide)}
  </div>`;
}

/**
 * @param {ReturnType<typeof labStatus>["kind"]} kind
 * @returns {View}
 */
function powerButton(kind) {
  if (state.pausedBecause) {
    return button("Continue here", resumeLab, { primary: true });
  }
  return kind === "on" ? button("Stop lab", stopLab) : button("Start lab", start, { primary: true, busy: kind !== "off" });
}

/** @returns {Promise<unknown>} */
function start() {
  return PRACTICE ? resumeOrOpenIncident() : startLab(pageTarget());
}

/** @returns {View} */
function scoreView() {
  if (!state.progress) {
    return nothing;
  }

  const { unit, finished, required, earned, points } = state.progress;
  return html`<progress aria-label="Progress in this chapter" max=${required} value=${finished}></progress>
    <span class="wb-score">${finished} of ${required} ${unit}${required === 1 ? "" : "s"}, ${earned} of ${points} points</span>`;
}

async function hide() {
  await hideWorkbench();
  findAll(".wb-launcher button")[0]?.focus();
}
