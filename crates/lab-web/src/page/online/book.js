// What a page of the online book does with the saved lab: show it, resume it, or discard it.

import { machine, open } from "../connection.js";
import { CHAPTER, IS_HOMEWORK } from "../lab.js";
import { state, update } from "../state.js";
import { keepPage } from "./edition.js";
import { own } from "./ownership.js";
import { claim, load, report, store } from "./saved.js";

export async function mountOnlineBook() {
  keepPage();
  // The page may return from the browser's history after another page has used the lab.
  window.addEventListener("pageshow", (event) => event.persisted && resume());
  await resume();
}

/** Resumes the saved lab on a page that has steps. On any other page, it stays paused. */
async function resume() {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }

  const saved = await load();
  const hasLab = Boolean(saved.work ?? saved.machine);
  if (machine()) {
    return;
  }

  const { course, handouts = [] } = saved.overview ?? {};
  update({ board: { ...state.board, course, handouts }, pausedBecause: hasLab ? "Your lab is paused" : null });
  if (hasLab && (CHAPTER || IS_HOMEWORK)) {
    open();
  }
}

/**
 * Discards the machine, even one that no longer responds. The next one starts from the image.
 * @param {{ keepsWork: boolean }} options
 * @returns {Promise<boolean>} Whether it was discarded.
 */
export async function discardMachine({ keepsWork }) {
  await machine()?.autosave?.save();
  machine()?.close();
  const lost = new AbortController();
  const disown = await own({ mayAsk: () => true, onWanted: async () => {}, onLost: () => lost.abort() });
  if (!disown) {
    return false;
  }

  const names = keepsWork ? ["machine"] : ["machine", "work", "overview"];
  const erase = () => store({ records: names.map((name) => [name, undefined]), segments: [] });
  const error = await claim(lost.signal).then(erase, () => "OtherOwner");
  report(error);
  disown();
  return !error;
}
