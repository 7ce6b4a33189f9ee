// Boots a chapter's lab while the reader reads, and pauses it until they ask for it.
//
// Until then it isn't the reader's lab: the page doesn't show it, it holds no lock, and nothing of it is saved. So it can be
// dropped at any time, and a failure needs no message, because the reader's click then starts a lab in the usual way.

import { currentEdition } from "./edition.js";
import { loadGuest } from "./guest.js";
import { isOwned } from "./ownership.js";

/** @import { Guest } from "./guest.js" */
/** @import { Saved } from "./saved.js" */

/**
 * @typedef {object} Standby
 * @property {Saved} saved What was stored when it began.
 * @property {AbortController} ended Aborted once it's taken or dropped.
 * @property {Promise<Guest>} [guest]
 * @property {string} [chapter] Set once that lab has begun to boot.
 * @property {(text: string) => void} [onProgress]
 *
 * @typedef {{ name: string, rows: number, columns: number }} Shell
 */

/** A reader who only passes through the page downloads nothing. */
const DELAY_MS = 3000;
/** How long a booted lab keeps running, for its prompt and its first picture. */
const SETTLE_MS = 4000;

/** @type {Standby | null} */
let current = null;

/**
 * @param {string} chapter
 * @param {Saved} saved
 * @returns {Promise<boolean>} Whether the chapter is new to the reader, who has no lab open and doesn't save data.
 */
export async function allowsStandby(chapter, { work, machine, overview }) {
  const savesData = Reflect.get(navigator, "connection")?.saveData || matchMedia("(prefers-reduced-data: reduce)").matches;
  const isFree = machine ? overview?.lab?.state === "off" && !overview.course?.chapters[chapter] : !work;
  return isFree && !savesData && !(await isOwned());
}

/**
 * @param {string} chapter
 * @param {Shell} shell
 * @param {Saved} saved
 */
export function startStandby(chapter, shell, saved) {
  const standby = { saved, ended: new AbortController() };
  current = standby;
  window.addEventListener("pagehide", drop, { signal: standby.ended.signal });

  boot(standby, chapter, shell).catch(() => {
    if (current === standby) {
      drop();
      performance.mark("standby-failed");
    }
  });
}

/**
 * Hands over the guest, however far it has got. If it has another lab than the wanted one, or older work, it's dropped.
 * @param {unknown} chapter The chapter whose lab the reader wants, if any.
 * @param {Saved} saved What is stored now.
 * @param {(text: string) => void} onProgress
 * @returns {Promise<Guest> | undefined}
 */
export function takeStandby(chapter, saved, onProgress) {
  const standby = current;
  if (!standby || (standby.chapter && standby.chapter !== chapter) || versionOf(standby.saved) !== versionOf(saved)) {
    drop();
    return undefined;
  }

  current = null;
  standby.ended.abort();
  standby.onProgress = onProgress;
  return standby.guest;
}

export async function untilVisible() {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

function drop() {
  current?.ended.abort();
  current?.guest?.then((guest) => guest.destroy(), () => {});
  current = null;
}

/**
 * @param {Standby} standby
 * @param {string} chapter
 * @param {Shell} shell
 */
async function boot(standby, chapter, shell) {
  const { saved, ended: { signal } } = standby;
  await sleep(DELAY_MS);
  await untilVisible();
  const edition = await currentEdition();
  signal.throwIfAborted();

  standby.guest = loadGuest(edition, saved.machine, (text) => standby.onProgress?.(text));
  const guest = await standby.guest;
  signal.throwIfAborted();
  if (saved.machine && !guest.resumed) {
    // The reader's work has to be imported before a lab starts, and they are told about that.
    return;
  }

  const followVisibility = () => (document.hidden ? guest.emulator.pause() : guest.emulator.run());
  document.addEventListener("visibilitychange", followVisibility, { signal });
  followVisibility();
  await guest.provision();
  signal.throwIfAborted();

  standby.chapter = chapter;
  performance.mark("standby-booting");
  for (const message of [{ do: "open", chapter }, { do: "look", chapter }, { do: "terminal", ...shell }]) {
    await guest.call(message);
    signal.throwIfAborted();
  }

  await sleep(SETTLE_MS);
  signal.throwIfAborted();
  document.removeEventListener("visibilitychange", followVisibility);
  guest.emulator.pause();
  performance.mark("standby-ready");
}

/**
 * @param {Saved} saved
 * @returns {string} Changes with every save.
 */
function versionOf({ work, machine }) {
  return JSON.stringify([work, machine?.segments]);
}

/** @param {number} ms */
function sleep(ms) {
  return new Promise((resolve) => window.setTimeout(resolve, ms));
}
