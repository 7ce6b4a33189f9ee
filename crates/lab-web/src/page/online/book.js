// What a page of the online book does with the saved lab: show it, resume it, or discard it.

import { machine, open } from "../connection.js";
import { CHAPTER, IS_HOMEWORK, PRACTICE } from "../lab.js";
import { state, update } from "../state.js";
import { WIDE_COLUMNS } from "../terminal/screen.js";
import { keepPage } from "./edition.js";
import { own } from "./ownership.js";
import { claim, load, report, store } from "./saved.js";
import { allowsStandby, startStandby, untilVisible } from "./standby.js";

export async function mountOnlineBook() {
  keepPage();
  // The page may return from the browser's history after another page has used the lab.
  window.addEventListener("pageshow", (event) => event.persisted && resume());
  await resume();
}

/** On a page that has steps, boots their lab in advance or resumes the saved one. On any other page, that stays paused. */
async function resume() {
  await untilVisible();
  const saved = await load();
  const hasLab = Boolean(saved.work ?? saved.machine);
  const usesStandby = CHAPTER && (await allowsStandby(CHAPTER, saved));
  if (machine()) {
    return;
  }

  const { course, handouts = [] } = saved.overview ?? {};
  update({ board: { ...state.board, course, handouts }, pausedBecause: hasLab && !usesStandby ? "Your lab is paused" : null });
  if (CHAPTER && usesStandby) {
    const name = document.querySelector(".lab-step .lab-cmd:not([data-node=lab])")?.getAttribute("data-node") ?? "lab";
    startStandby(CHAPTER, { name, rows: 24, columns: WIDE_COLUMNS }, saved);
  } else if (hasLab && (CHAPTER || IS_HOMEWORK || PRACTICE)) {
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
