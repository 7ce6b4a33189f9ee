// Asks the missed quiz questions that are due. They are taken from the chapters' own pages.

import { ROOT } from "../site.js";
import { onUpdate } from "../state.js";
import { missedQuestions, schedule, textOf } from "./missed.js";

/** @import { Missed } from "./missed.js" */

/** How many questions one visit asks. */
const MAX_QUESTIONS = 5;

/** @param {HTMLElement} place */
export function mountReview(place) {
  const asked = new Set();
  const heading = Object.assign(document.createElement("h2"), { textContent: "Questions that you missed" });

  // The results may arrive from the server after the page has loaded.
  onUpdate(() => {
    for (const missed of missedQuestions().filter(({ due }) => due <= Date.now())) {
      const key = `${missed.chapter} ${missed.answer}`;
      if (!asked.has(key) && asked.size < MAX_QUESTIONS) {
        asked.add(key);
        questionOf(missed, `review-${asked.size}`).then((question) => {
          if (question) {
            place.prepend(heading);
            place.append(question);
          }
        });
      }
    }
  });
}

/**
 * @param {Missed} missed
 * @param {string} name The name for its group of choices.
 * @returns {Promise<HTMLElement | null>} Null if the chapter can't be loaded, or no longer has the question.
 */
async function questionOf({ chapter, answer, step }, name) {
  const response = await fetch(new URL(`${encodeURIComponent(chapter)}.html`, ROOT)).catch(() => null);
  if (!response?.ok) {
    return null;
  }

  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const right = [...page.querySelectorAll("main .lab-right")].find((choice) => textOf(choice) === answer);
  if (!right) {
    schedule(chapter, answer, Infinity);
    return null;
  }

  const choices = [...page.querySelectorAll(".lab-choice")].filter((choice) => choice.getAttribute("name") === right.getAttribute("name"));
  const question = Object.assign(document.createElement("div"), { className: "wb-review" });
  question.append(...blocksBefore(choices[0]), ...choices);

  let isAnswered = false;
  for (const choice of choices) {
    choice.setAttribute("name", name);
    choice.querySelector("summary")?.addEventListener("click", () => {
      if (!isAnswered) {
        isAnswered = true;
        choice.classList.add("wb-chosen");
        schedule(chapter, answer, choice === right ? step + 1 : 0);
      }
    });
  }
  return question;
}

/**
 * @param {Element} choice A question's first.
 * @returns {Element[]} The question, without its number in the quiz.
 */
function blocksBefore(choice) {
  const blocks = [];
  for (let block = choice.previousElementSibling; block && !block.matches("h2, h3, .lab-choice"); block = block.previousElementSibling) {
    blocks.unshift(block);
    const number = block.querySelector(":scope > strong:first-child");
    if (number && /^\d+\.$/.test(number.textContent)) {
      number.remove();
      break;
    }
  }
  return blocks;
}
