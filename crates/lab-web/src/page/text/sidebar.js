// Adds the reader's progress, their homework and their class to the book's sidebar.

import { html, nothing, render } from "lit-html";
import { IS_HOMEWORK } from "../lab.js";
import { IS_ONLINE, ROOT } from "../site.js";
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
  }));
  const top = slot(document.querySelector(".sidebar-scrollbox"), "afterbegin");
  if (IS_HOMEWORK) {
    links.forEach((link) => link.classList.remove("active"));
  }

  onUpdate(() => {
    render(courseView(), top);
    chapters.forEach(({ id, slot }) => render(chapterView(id), slot));
    findAll(".lab-sittings a").forEach(markSitting);
  });
}

/** @param {HTMLElement} link A sitting, which is done when its exercises are solved. */
function markSitting(link) {
  const { chapter = "", exercises = "" } = link.dataset;
  const solved = state.board.course?.chapters[chapter]?.solved ?? [];
  link.classList.toggle("wb-done", exercises.split(" ").every((id) => solved.includes(id)));
}

/** @returns {View} */
function courseView() {
  const { course, class: joined } = state.board;
  const scores = Object.values(course?.chapters ?? {});
  const shares = scores.map((score) => (score ? score.finished / Math.max(1, score.required) : 0));
  const earned = scores.reduce((sum, score) => sum + (score?.earned ?? 0), 0);

  return html`<div class="wb-course">
    <p ?hidden=${!scores.length}>${shares.filter((share) => share >= 1).length} of ${scores.length} chapters, ${earned} ${earned === 1 ? "point" : "points"}</p>
    <progress aria-label="Course" max=${scores.length || 1} value=${shares.reduce((sum, share) => sum + share, 0)}></progress>
    ${course?.resume ? resumeView(course.resume) : nothing}
    <div class="wb-actions">
      <a class="wb-button" href=${new URL("?homework", ROOT)}>Homework</a>
      ${button(joined ? "Your class" : "Join a class", () => update(IS_ONLINE ? { notice: NO_CLASS } : { joining: {} }))}
      ${workButton()}
    </div>
  </div>`;
}

/**
 * @param {NonNullable<import("../protocol.js").Course["resume"]>} place
 * @returns {View}
 */
function resumeView({ chapter, title, step, number }) {
  return html`<a class="wb-resume" href=${new URL(`${chapter}.html#step-${step}`, ROOT)}>
    <strong>Continue where you left off</strong> ${title}, step ${number}
  </a>`;
}

/**
 * @param {string} id
 * @returns {View}
 */
function chapterView(id) {
  const score = state.board.course?.chapters[id];
  const quiz = state.quizzes[id];
  const isDone = score && score.finished >= score.required;

  const parts = [
    score && (isDone ? "✓ done" : `${score.finished}/${score.total ?? score.required}`),
    quiz && `quiz ${quiz.right}/${quiz.questions}`,
  ].filter(Boolean);
  const title = score && `${score.finished} of ${score.total ?? score.required} steps, ${score.earned} of ${score.points} points`;
  return parts.length ? html`<span class="wb-chapter-score" title=${title ?? nothing}>${parts.join(" · ")}</span>` : nothing;
}
