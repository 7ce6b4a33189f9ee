// Adds the reader's progress, their homework and their class to the book's sidebar.

import { html, nothing, render } from "lit-html";
import { IS_HOMEWORK } from "../lab.js";
import { IS_HOSTED, IS_ONLINE, ROOT } from "../site.js";
import { onUpdate, state, update } from "../state.js";
import { button, findAll, slot } from "../widgets.js";
import { workButton } from "../work/dialog.js";

/** @import { View } from "../widgets.js" */

const NO_CLASS = "A live class needs a connection to your teacher's computer, which a lab in a browser doesn't have. To join one, see “Installing swarmlab”.";

export function mountSidebar() {
  const links = findAll(".sidebar .chapter a:not(.lab-sittings a)").filter((link) => link instanceof HTMLAnchorElement);
  const chapters = links.map((link) => ({
    id: link.pathname.replace(/^.*\/|\.html$/g, ""),
    slot: slot(link, "afterend"),
    item: link.closest("li") ?? link,
  }));
  const top = slot(document.querySelector(".sidebar-scrollbox"), "afterbegin");
  if (IS_HOMEWORK) {
    links.forEach((link) => link.classList.remove("active"));
  }

  onUpdate(() => {
    render(courseView(), top);
    chapters.forEach(({ id, slot, item }) => render(chapterView(id, findAll(":scope > .lab-sittings a", item)), slot));
    findAll(".lab-sittings a").forEach(markSitting);
  });
}

/**
 * @param {HTMLElement} link A sitting.
 * @returns {"open" | "helped" | "done"}
 */
function completionOf({ dataset: { chapter = "", number = "" } }) {
  return state.board.course?.chapters[chapter]?.sittings[number] ?? "open";
}

/** @param {HTMLElement} link */
function markSitting(link) {
  link.classList.toggle("wb-done", completionOf(link) !== "open");
  link.classList.toggle("wb-helped", completionOf(link) === "helped");
}

/** @returns {HTMLElement[]} The links to the sittings of the core path, in its order. */
function corePath() {
  return findAll(".lab-sittings a.lab-core").sort((a, b) => Number(a.dataset.position) - Number(b.dataset.position));
}

/** @returns {{ finished: number, required: number, label: string }} The core path's sittings, or the chapters of a book without one. */
function courseScore() {
  const core = corePath();
  if (core.length) {
    return { finished: core.filter((link) => completionOf(link) !== "open").length, required: core.length, label: "core sittings" };
  }

  const scores = Object.values(state.board.course?.chapters ?? {});
  return { finished: scores.filter((score) => score && score.finished >= score.required).length, required: scores.length, label: "chapters" };
}

/** @returns {View} */
function courseView() {
  const { course, class: joined, seat, handouts } = state.board;
  const homework = html`<a class="wb-button" href=${new URL("?homework", ROOT)}>${seat?.exam ? "Back to the exam" : "Homework"}</a>`;
  if (seat?.exam) {
    return html`<div class="wb-course"><div class="wb-actions">${homework}</div></div>`;
  }

  const joining = button(joined ? "Your class" : "Join a class", () => update(IS_ONLINE ? { notice: NO_CLASS } : { joining: {} }));
  const { finished, required, label } = courseScore();
  const earned = Object.values(course?.chapters ?? {}).reduce((sum, score) => sum + (score?.earned ?? 0), 0);

  return html`<div class="wb-course">
    <p ?hidden=${!course}>${finished} of ${required} ${label}, ${earned} ${earned === 1 ? "point" : "points"}</p>
    <progress aria-label="Course" max=${required || 1} value=${finished}></progress>
    ${course?.resume ? resumeView(course.resume) : nothing}
    <div class="wb-actions">
      ${IS_HOSTED && !handouts?.length ? nothing : homework} ${IS_HOSTED ? nothing : joining} ${workButton()}
    </div>
  </div>`;
}

/**
 * @param {NonNullable<import("../protocol.js").Course["resume"]>} place
 * @returns {View}
 */
function resumeView({ after, next }) {
  const link = (/** @type {URL | string} */ address, /** @type {string | null} */ place) =>
    html`<a class="wb-resume" href=${address}><strong>Continue where you left off</strong> ${place}</a>`;

  // The core path leaves out the deeper sittings, and goes back and forth between the chapters and the milestones.
  const core = corePath();
  const left = core.findIndex(({ dataset }) => dataset.number === after);
  const following = left < 0 ? undefined : core[left + 1];
  if (following instanceof HTMLAnchorElement) {
    return link(following.href, following.textContent);
  }
  return next ? link(new URL(`${next.chapter}.html#step-${next.step}`, ROOT), `${next.title}, step ${next.number}`) : nothing;
}

/**
 * @param {string} id
 * @param {HTMLElement[]} sittings Those that are listed under the chapter, with its milestones.
 * @returns {View}
 */
function chapterView(id, sittings) {
  const own = state.board.course?.chapters[id];
  const finished = sittings.filter((link) => completionOf(link) !== "open").length;
  const score = own && sittings.length ? { ...own, finished, required: sittings.length } : own;
  const quiz = state.quizzes[id];
  const isDone = score && score.finished >= score.required;

  const parts = [
    score && (isDone ? "✓ done" : `${score.finished}/${score.required}`),
    // Questions that the reader hasn't come to, such as those of deeper sittings, don't count against them.
    quiz && `quiz ${quiz.right}/${quiz.chosen?.length ?? quiz.questions}`,
  ].filter(Boolean);
  const title = score && `${score.finished} of ${score.required} ${score.unit}s, ${score.earned} of ${score.points} points`;
  return parts.length ? html`<span class="wb-chapter-score" title=${title ?? nothing}>${parts.join(" · ")}</span>` : nothing;
}
