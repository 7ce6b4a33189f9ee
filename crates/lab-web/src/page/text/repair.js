// Says how the lab differs from what a step needs, and offers to put it at that step.

import { html, nothing } from "lit-html";
import { perform } from "../connection.js";
import { isOpen, isReady } from "../lab.js";
import { ask, state, update } from "../state.js";
import { button, findAll, message } from "../widgets.js";

/** @import { Latest, Target } from "../protocol.js" */
/** @import { View } from "../widgets.js" */
/** @typedef {Target & { step: string }} StepAddress */

/**
 * @param {StepAddress} address
 * @returns {Latest | undefined} What is wrong with the step, if anything.
 */
export function latestOf(address) {
  return (isOpen(address) && state.board[`latest:${address.chapter}/${address.step}`]) || undefined;
}

/**
 * @param {StepAddress} address
 * @returns {View}
 */
export function repairView(address) {
  const latest = latestOf(address);
  const notes = state.board[`notes:${address.chapter}/${address.step}`];
  return html`<div role="status">
    ${latest ? offerView(address, latest) : nothing}
    ${notes ? html`<div class="wb-notes">${notes.map((note) => html`<p>${message(note)}</p>`)}</div>` : nothing}
  </div>`;
}

/**
 * @param {StepAddress} address
 * @returns {View}
 */
export function startHereButton(address) {
  const busy = state.board.lab?.state === "preparing";
  const start = button("Start here", () => confirmStart(address, "step"), { busy, title: "Put a new cluster at the start of this step" });
  return html`<span class="wb-aside wb-start-here">${start}</span>`;
}

/**
 * Says what putting the lab at a step will change, and does it if the reader agrees.
 * @param {StepAddress} address
 * @param {"step" | "sitting"} place
 */
export async function confirmStart(address, place) {
  const warning = `This replaces the cluster with one at the start of this ${place}, built from the book's commands and solutions. Your own services, containers and volumes go. You keep your points and your files in /root.`;
  if (await ask(warning, "Replace the cluster")) {
    await prepare(address);
  }
}

/**
 * @param {StepAddress} address
 * @param {Latest} latest
 * @returns {View}
 */
function offerView(address, { mismatch: { headline, differences }, isTooEarly }) {
  return html`<div class="wb-repair">
    <p><b>${isTooEarly ? "The swarm may need a moment to get there." : headline}</b></p>
    ${differences.length ? html`<ul>${differences.map((line) => html`<li>${message(line)}</li>`)}</ul>` : nothing}
    <p>
      ${button("Start here", () => confirmStart(address, "step"), { primary: !isTooEarly, busy: !isReady() })}
      <span>Replaces the cluster with one at the start of this step. You keep your points and files.</span>
    </p>
  </div>`;
}

/**
 * Puts the lab at a step, and runs a demo that has failed again.
 * @param {StepAddress} address
 */
export async function prepare(address) {
  const wasRun = Boolean(latestOf(address) && state.board[`run:${address.chapter}/${address.step}/0`]);
  if ((await perform({ do: "prepare", ...address })) === undefined) {
    return;
  }

  update({ verdicts: {}, notice: "The lab is at the start of this step." });
  if (wasRun) {
    findAll(`#step-${address.step} .lab-term .wb-button`)[0]?.click();
  }
}
