// The quiz questions that the reader has missed, and when each comes back. They are kept with the quiz results.

import { state, update } from "../state.js";
import { remember } from "../storage.js";

/**
 * @typedef {object} Missed
 * @property {string} chapter
 * @property {string} answer The text of the right choice, which identifies the question even if that moves.
 * @property {number} step How often it has been answered rightly since.
 * @property {number} due In milliseconds since the Unix epoch.
 */

const PREFIX = "missed:";
const HOUR_MS = 3600_000;
/** The same as for a cause that was missed (lab_incident::record). */
const INTERVALS_MS = [20, 3 * 24, 7 * 24, 21 * 24].map((hours) => hours * HOUR_MS);

/**
 * @param {Element | null | undefined} choice
 * @returns {string}
 */
export function textOf(choice) {
  return choice?.querySelector("summary")?.textContent.trim().replace(/\s+/g, " ") ?? "";
}

/** @returns {Missed[]} The earliest first. */
export function missedQuestions() {
  /** @type {any[]} */
  const entries = Object.entries(state.quizzes).flatMap(([key, entry]) => (key.startsWith(PREFIX) ? [entry] : []));
  return entries.filter((entry) => typeof entry?.chapter === "string" && Number.isFinite(entry.due)).sort((a, b) => a.due - b.due);
}

/**
 * Brings a question back after the interval for `step`, or forgets it after the last one.
 * @param {string} chapter
 * @param {string} answer
 * @param {number} step
 */
export function schedule(chapter, answer, step) {
  /** @type {any} */
  const entry = step in INTERVALS_MS ? { chapter, answer, step, due: Date.now() + INTERVALS_MS[step] } : undefined;
  const quizzes = { ...state.quizzes, [`${PREFIX}${chapter} ${answer}`]: entry };
  remember("quizzes", quizzes);
  update({ quizzes });
}
