// The homework page, which takes the place of the book's first page when its address ends in `?homework`.

import { html, nothing, render } from "lit-html";
import { unsafeHTML } from "lit-html/directives/unsafe-html.js";
import { machine, perform } from "../connection.js";
import { IS_HOMEWORK, handoutKey, isOpen, openHandout, resumeLab, startLab, targetOf } from "../lab.js";
import { IS_HOSTED, IS_ONLINE } from "../site.js";
import { ask, onUpdate, state } from "../state.js";
import { showNewTerminal } from "../terminal/shells.js";
import { checkButton, checkResult, dropStaleVerdict, resetButton, unavailableView, verdictView } from "../text/exercise.js";
import { button, findAll, message } from "../widgets.js";
import { finishTaskButton, finishView, rulesView } from "./exam.js";
import { handInView } from "./hand-in.js";
import { acceptDrops, handoutUrl, uploadView } from "./upload.js";
import { writtenView } from "./written.js";

/** @import { Exercise, Handout } from "../protocol.js" */
/** @import { StepAddress } from "../text/exercise.js" */
/** @import { View } from "../widgets.js" */

const UNAVAILABLE = "This machine can't run this exercise, but it still counts toward your grade.";

export function mountHomework() {
  acceptDrops();
  if (!IS_HOMEWORK) {
    return;
  }

  const [main] = findAll("main");
  main.replaceChildren();
  findAll(".nav-wrapper, .nav-wide-wrapper").forEach((links) => links.remove());

  onUpdate(() => {
    const handout = openHandout();
    handout?.exercises.forEach((exercise) => dropStaleVerdict(exercise, exercise.solved));
    document.title = handout?.title ?? "Homework";
    render(handout ? handoutView(handout) : emptyView(), main);
  });
}

/** @returns {View} */
function emptyView() {
  const { handout } = state;
  if (state.pausedBecause) {
    return html`<h1>Homework</h1><p>${state.pausedBecause}.</p>${button("Continue here", resumeLab, { primary: true })}`;
  }
  if (!handout && (state.loading || !state.board.handouts || (handoutKey() && (!IS_ONLINE || machine())))) {
    return html`<h1>Homework</h1><p role="status">${state.loading ?? "Loading…"}</p>`;
  }

  return html`<h1>Homework</h1>
    ${handout && "error" in handout ? html`<p class="wb-failure" role="alert">${message(handout.error)}</p>` : nothing}
    <p>Open the handout that your teacher gave you. You solve its exercises here, and then download one file to hand in.</p>
    ${othersView()}`;
}

/** @returns {View} */
function othersView() {
  if (IS_HOSTED) {
    return nothing;
  }

  const others = (state.board.handouts ?? []).filter(({ key }) => key !== handoutKey());
  const links = others.map(({ key, title }) => html`<li><a href=${handoutUrl(key)}>${title}</a></li>`);
  return html`${links.length ? html`<ul>${links}</ul>` : nothing} ${uploadView()}`;
}

/**
 * @param {Handout} handout
 * @returns {View}
 */
function handoutView(handout) {
  const { title, due, lateRule, text, exercises } = handout;
  const work = html`${unsafeHTML(text)}
    ${exercises.map((exercise, index) => exerciseView(handout, exercise, index + 1))}
    ${writtenView(handout)}`;
  if (state.board.seat?.exam) {
    return html`<h1>${title}</h1> ${rulesView()} ${work} ${finishView(handout)}`;
  }

  return html`<h1>${title}</h1>
    <div class="card">
      ${due ? html`<p><strong>Due ${due}.</strong> ${lateRule}</p>` : nothing}
      <p>Each exercise gets its own cluster, which waits for you when you leave it.
        What you type and save on its nodes is recorded as your answer. When you're done,
        <a href="#hand-in">hand in your work</a>.</p>
    </div>
    ${work} ${handInView(handout)}
    ${IS_HOSTED ? nothing : html`<h2>Other assignments</h2>`} ${othersView()}`;
}

/**
 * @param {Handout} handout
 * @param {Exercise} exercise
 * @param {number} number
 * @returns {View}
 */
function exerciseView(handout, exercise, number) {
  const { id, title, points, task, hints, hintsLeft, solved, started, unavailable } = exercise;
  const address = { ...targetOf(handout, exercise), step: exercise.step };
  const exam = state.board.seat?.exam;
  const isRecorded = exam?.recorded.includes(id) && !isOpen(address);
  const unsolved = isRecorded ? "finished" : started && "started";

  return html`<section class="lab-step lab-exercise" id="exercise-${id}" data-state=${solved ? "done" : "open"}>
    <div class="lab-head">
      <span class="lab-kind">${exam ? "Task" : "Exercise"} ${number} of ${handout.exercises.length}</span>
      <span class="lab-title" role="heading" aria-level="2">${unsafeHTML(title)}</span>
      <span class="lab-points">${points} ${points === "1" ? "point" : "points"}</span>
      <span class="wb-badge" role="status">${solved ? "✓ solved" : unsolved || ""}</span>
    </div>
    ${unavailable ? unavailableView(address, UNAVAILABLE, unavailable, true) : nothing}
    ${unsafeHTML(task)}
    <div class="lab-foot">
      <div class="wb-actions">${actionsView(handout, exercise, address)}</div>
      ${verdictView(address, solved)} ${exam ? nothing : unrecordedView(exercise, address)} ${checksView(exercise, address)}
      <div aria-live="polite">${hints.map((hint, index) => html`<details class="lab-hint" open>
        <summary>Hint ${index + 1} of ${hints.length + hintsLeft}${handout.hintCost ? ` (costs ${handout.hintCost}%)` : ""}</summary>
        <p>${unsafeHTML(hint)}</p>
      </details>`)}</div>
    </div>
  </section>`;
}

/**
 * @param {Handout} handout
 * @param {Exercise} exercise
 * @param {StepAddress} address
 * @returns {View}
 */
function actionsView(handout, exercise, address) {
  const { checks, hints, hintsLeft, started, waitsFor } = exercise;
  if (!isOpen(address)) {
    if (waitsFor && !started) {
      return html`<p>This exercise continues from your solution to “${waitsFor}”. Solve that first.</p>`;
    }
    const busy = state.board.lab?.state === "preparing";
    return button(started ? "Continue" : "Start", () => start(address), { primary: !exercise.solved, busy });
  }

  const hint = button("Hint", () => takeHint(address, hints.length + 1, handout.hintCost), { busy: !hintsLeft });
  return html`${checks.length ? checkButton(address) : nothing} ${hints.length + hintsLeft ? hint : nothing} ${resetButton(address)}
    ${state.board.seat?.exam ? finishTaskButton() : nothing}`;
}

/**
 * @param {Exercise} exercise
 * @param {StepAddress} address
 * @returns {View}
 */
function checksView({ checks, solved }, address) {
  if (!checks.length) {
    const text = state.board.seat?.exam ? "You won't see a verdict during the exam." : "This exercise is checked only when your teacher grades it.";
    return html`<div class="lab-checks">${text}</div>`;
  }

  const items = checks.map((words, index) => {
    const { mark, view } = checkResult(address, index, solved);
    return html`<li data-mark=${mark}>${unsafeHTML(words)} ${view}</li>`;
  });
  return html`<div class="lab-checks"><span class="lab-checks-head">What is checked</span><ul>${items}</ul></div>`;
}

/**
 * @param {Exercise} exercise
 * @param {StepAddress} address
 * @returns {View}
 */
function unrecordedView({ unrecorded }, address) {
  if (!unrecorded.length) {
    return nothing;
  }

  return html`<div class="wb-unrecorded card" role="alert">
    <p><strong>Part of your work can't be replayed for grading.</strong> If your solution needs it, solve the exercise again.</p>
    <ul>${unrecorded.map((gap) => html`<li>${message(gap)}</li>`)}</ul>
    ${button("Start a new attempt", () => perform({ do: "prepare", ...address }))}
  </div>`;
}

/** @param {StepAddress} address */
async function start(address) {
  if (await startLab(address)) {
    showNewTerminal();
  }
}

/**
 * @param {StepAddress} address
 * @param {number} count
 * @param {number} cost
 */
async function takeHint(address, count, cost) {
  if (!cost || (await ask(`Each hint costs ${cost}% of this exercise's points.`, "Show the hint"))) {
    perform({ do: "hint", ...address, count });
  }
}
