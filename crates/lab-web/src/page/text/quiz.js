// Scores a chapter's quizzes. The first choice that the reader opens is their answer.

import { html, nothing, render } from "lit-html";
import { CHAPTER } from "../lab.js";
import { schedule, textOf } from "../practice/missed.js";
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

  // Each sitting has a quiz of its own.
  const quizzes = [...new Set(choices.map(headingOf))].map((heading) => {
    const own = choices.filter((choice) => headingOf(choice) === heading);
    return { own, scoreSlot: slot(own.at(-1), "afterend") };
  });
  onUpdate(() => {
    const given = answers();
    choices.forEach((choice) => choice.classList.toggle("wb-chosen", given.includes(choice)));
    quizzes.forEach(({ own, scoreSlot }) => render(scoreView(own, given), scoreSlot));
  });
}

/**
 * @param {Element} choice
 * @returns {Element | null}
 */
function headingOf(choice) {
  let block = choice.previousElementSibling;
  while (block && !block.matches("h2, h3")) {
    block = block.previousElementSibling;
  }
  return block;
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
  return `${questionOf(choice)} ${textOf(choice)}`;
}

/** @returns {HTMLDetailsElement[]} */
function answers() {
  const chosen = state.quizzes[CHAPTER ?? ""]?.chosen;
  return Array.isArray(chosen) ? chosen.flatMap((name) => choiceCalled(String(name)) ?? []) : [];
}

/**
 * @param {string} name
 * @returns {HTMLDetailsElement | undefined} The choice, also if its question has moved since the reader answered it.
 */
function choiceCalled(name) {
  const withoutQuestion = (/** @type {string} */ full) => full.slice(full.indexOf(" "));
  const alike = choices.filter((choice) => withoutQuestion(nameOf(choice)) === withoutQuestion(name));
  return alike.find((choice) => nameOf(choice) === name) ?? alike[0];
}

/**
 * @param {HTMLDetailsElement[]} given
 * @param {HTMLDetailsElement[]} all
 * @returns {Result}
 */
function resultOf(given, all = choices) {
  return {
    chosen: given.map(nameOf),
    right: given.filter((choice) => choice.matches(".lab-right")).length,
    questions: new Set(all.map(questionOf)).size,
  };
}

/** @param {HTMLDetailsElement} choice */
function answer(choice) {
  if (!answers().map(questionOf).includes(questionOf(choice))) {
    store(resultOf([...answers(), choice]));
    if (CHAPTER && !choice.matches(".lab-right")) {
      schedule(CHAPTER, textOf(choices.find((other) => other.matches(".lab-right") && questionOf(other) === questionOf(choice))), 0);
    }
  }
}

/** @param {HTMLDetailsElement[]} own The choices of one quiz. */
function startOver(own) {
  const others = answers().filter((choice) => !own.includes(choice));
  store(others.length ? resultOf(others) : undefined);
  own.forEach((choice) => (choice.open = false));
  own[0].querySelector("summary")?.focus();
}

/** @param {Result | undefined} result */
function store(result) {
  const quizzes = { ...state.quizzes, [CHAPTER ?? ""]: result };
  remember("quizzes", quizzes);
  update({ quizzes });
}

/**
 * @param {HTMLDetailsElement[]} own The choices of one quiz.
 * @param {HTMLDetailsElement[]} given
 * @returns {import("../widgets.js").View}
 */
function scoreView(own, given) {
  const { chosen, right, questions } = resultOf(given.filter((choice) => own.includes(choice)), own);
  const left = questions - chosen.length;
  const score = `${right} of ${chosen.length} right${left ? `, and ${left} to go` : ""}.`;
  return html`<div class="wb-quiz-score">
    <span role="status">${chosen.length ? score : "Your first choice for each question counts."}</span>
    ${chosen.length ? button("Take the quiz again", () => startOver(own)) : nothing}
  </div>`;
}
