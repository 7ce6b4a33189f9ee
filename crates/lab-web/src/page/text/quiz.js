// Scores a chapter's quiz. The first choice that the reader opens is their answer.

import { html, nothing, render } from "lit-html";
import { CHAPTER } from "../lab.js";
import { onUpdate, state, update } from "../state.js";
import { remember } from "../storage.js";
import { button, findAll, slot } from "../widgets.js";

/**
 * @typedef {object} Result
 * @property {string[]} chosen Each answer's question and text, so that a reworded choice is asked again.
 * @property {number} right
 * @property {number} questions
 */

/** @type {HTMLDetailsElement[]} */
let choices = [];

export function mountQuiz() {
  choices = findAll("main .lab-choice").filter((choice) => choice instanceof HTMLDetailsElement);
  if (!choices.length) {
    return;
  }

  answers().forEach((choice) => (choice.open = true));
  // Printing and searching also open choices, so only a click counts. The keyboard clicks too.
  choices.forEach((choice) => choice.querySelector("summary")?.addEventListener("click", () => answer(choice)));

  const scoreSlot = slot(choices.at(-1), "afterend");
  onUpdate(() => {
    const given = answers();
    choices.forEach((choice) => choice.classList.toggle("wb-chosen", given.includes(choice)));
    render(scoreView(resultOf(given)), scoreSlot);
  });
}

/**
 * @param {Element} choice
 * @returns {string | null}
 */
function questionOf(choice) {
  return choice.getAttribute("name");
}

/**
 * @param {Element} choice
 * @returns {string}
 */
function nameOf(choice) {
  return `${questionOf(choice)} ${choice.querySelector("summary")?.textContent.trim().replace(/\s+/g, " ")}`;
}

/** @returns {HTMLDetailsElement[]} */
function answers() {
  const chosen = state.quizzes[CHAPTER ?? ""]?.chosen;
  return Array.isArray(chosen) ? choices.filter((choice) => chosen.includes(nameOf(choice))) : [];
}

/**
 * @param {HTMLDetailsElement[]} given
 * @returns {Result}
 */
function resultOf(given) {
  return {
    chosen: given.map(nameOf),
    right: given.filter((choice) => choice.matches(".lab-right")).length,
    questions: new Set(choices.map(questionOf)).size,
  };
}

/** @param {HTMLDetailsElement} choice */
function answer(choice) {
  if (!answers().map(questionOf).includes(questionOf(choice))) {
    store(resultOf([...answers(), choice]));
  }
}

function startOver() {
  store(undefined);
  choices.forEach((choice) => (choice.open = false));
  choices[0].querySelector("summary")?.focus();
}

/** @param {Result | undefined} result */
function store(result) {
  const quizzes = { ...state.quizzes, [CHAPTER ?? ""]: result };
  remember("quizzes", quizzes);
  update({ quizzes });
}

/**
 * @param {Result} result
 * @returns {import("../widgets.js").View}
 */
function scoreView({ chosen, right, questions }) {
  const left = questions - chosen.length;
  const score = `${right} of ${chosen.length} right${left ? `, and ${left} to go` : ""}.`;
  return html`<div class="wb-quiz-score">
    <span role="status">${chosen.length ? score : "Your first choice for each question counts."}</span>
    ${chosen.length ? button("Take the quiz again", startOver) : nothing}
  </div>`;
}
