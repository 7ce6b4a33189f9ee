// Which lab this page is about, and starting and stopping it.

import { perform, send } from "./connection.js";
import { ask, state, update } from "./state.js";

/** @import { Exercise, Handout, Target } from "./protocol.js" */

export const IS_HOMEWORK = new URLSearchParams(location.search).has("homework");
/** Where the Practice page shows the incident. Null on other pages. */
export const PRACTICE = IS_HOMEWORK ? null : document.querySelector("main .lab-practice");
/** The lab whose steps are on this page, if any. */
export const CHAPTER = IS_HOMEWORK ? null : (document.querySelector(".lab-step")?.getAttribute("data-chapter") ?? null);

let reported = "";

/** @returns {string | null} The handout in the page's address, or else the most recent one. */
export function handoutKey() {
  const named = new URLSearchParams(location.search).get("homework");
  return IS_HOMEWORK ? named || (state.board.handouts?.[0]?.key ?? null) : null;
}

/** @returns {Handout | null} */
export function openHandout() {
  return state.handout && "exercises" in state.handout ? state.handout : null;
}

/**
 * @param {Handout} handout
 * @param {Exercise} exercise
 * @returns {Target}
 */
export function targetOf(handout, exercise) {
  return { chapter: exercise.chapter, handout: handout.key, exercise: exercise.id };
}

/** @returns {Target} The lab that "Start lab" starts. */
export function pageTarget() {
  const handout = openHandout();
  const exercise = handout?.exercises.find(({ id }) => id === handout.current) ?? handout?.exercises[0];
  if (handout && exercise) {
    return targetOf(handout, exercise);
  }

  const { course } = state.board;
  return { chapter: CHAPTER ?? course?.resume?.next?.chapter ?? Object.keys(course?.chapters ?? {})[0] ?? "chapter-1" };
}

/** @returns {boolean} Whether a lab is ready for commands. */
export function isReady() {
  return state.connection === "connected" && state.board.lab?.state === "on";
}

/**
 * @param {Target} target
 * @returns {boolean} Whether this lab is running or being prepared.
 */
export function isOpen({ chapter, handout, exercise }) {
  const { lab } = state.board;
  return lab?.chapter === chapter && lab.handout === handout && lab.exercise === exercise && lab.state !== "off";
}

/**
 * @param {Target} target
 * @returns {Promise<boolean>} Whether the lab is now running.
 */
export async function startLab(target) {
  return (await perform({ do: "open", ...target })) !== undefined;
}

export async function startOver() {
  const warning = "This discards your progress and points in this chapter, and everything on its nodes. `swarmlab work recover` brings back your files.";
  if ((await ask(warning, "Start the chapter over")) && (await perform({ do: "start-over", chapter: CHAPTER })) !== undefined) {
    update({ hints: {}, verdicts: {} });
  }
}

/** Brings the online book's paused machine into this page. */
export function resumeLab() {
  perform(position());
}

export function stopLab() {
  perform({ do: "close" });
}

/**
 * Tells the server what the reader is looking at, if that has changed.
 * @param {boolean} [again] Whether to repeat it, because the server is new or has followed another tab.
 */
export function reportPosition(again = false) {
  if (again || JSON.stringify(position()) !== reported) {
    reported = JSON.stringify(position());
    send(position());
  }
}

/** @returns {import("./connection.js").Message} */
function position() {
  return { do: "look", chapter: CHAPTER, step: state.reading, handout: handoutKey(), practice: PRACTICE !== null };
}

/** Keeps the entries of the board that are about this page. */
export function keepOwnEntries() {
  const { progress, handout } = state.board;
  if (progress?.chapter === CHAPTER && progress !== state.progress) {
    update({ progress });
  }
  if (handout && handout.key === handoutKey() && handout !== state.handout) {
    update({ handout });
  }
}
