// The parts in which an exam's page differs from homework: nothing is packed, because the host judges the clusters.

import { html, nothing } from "lit-html";
import { perform } from "../connection.js";
import { stopLab } from "../lab.js";
import { ask, state } from "../state.js";
import { button } from "../widgets.js";
import { saveWritten } from "./written.js";

/** @import { Handout } from "../protocol.js" */
/** @import { View } from "../widgets.js" */

/** @returns {View} */
export function rulesView() {
  return html`<div class="card">
    <p>Each task has its own cluster. What counts is the state that you leave it in, when you finish the task or your time runs out.</p>
    <p>You can return to a task. That restarts its nodes, and your best result stays.</p>
  </div>`;
}

/** @returns {View} */
export function finishTaskButton() {
  const busy = state.board.lab?.state === "preparing";
  return button("Finish this task", stopLab, { busy, title: "Have this cluster judged as it is now. You can return to it." });
}

/**
 * @param {Handout} handout
 * @returns {View}
 */
export function finishView({ exercises }) {
  const drafts = Object.values(state.drafts).filter((draft) => exercises.some(({ chapter }) => chapter === draft.chapter));
  const unopened = exercises.filter(({ started }) => !started).length;
  const reminder = unopened ? `You haven't opened ${unopened === 1 ? "one task" : `${unopened} tasks`}. ` : "";

  return html`<h2 id="hand-in">Finish</h2>
    <p>Your work is handed in for you when your time is up. You can also finish earlier.</p>
    ${drafts.length ? html`<p class="wb-warning">The editor has changes that you haven't saved.</p>` : nothing}
    <div class="wb-actions">${button("Finish the exam", () => finish(reminder))}</div>`;
}

/** @param {string} reminder */
async function finish(reminder) {
  if ((await ask(`${reminder}You can't return to the exam afterwards.`, "Finish the exam")) && (await saveWritten())) {
    perform({ do: "finish" });
  }
}
