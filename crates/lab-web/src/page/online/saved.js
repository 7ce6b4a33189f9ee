// What the browser stores of a reader's lab: their work, which any later edition can import, and a snapshot of the machine,
// which fits only the image that it was made from.

import { state, update } from "../state.js";
import * as database from "./database.js";
import { serviceWorker } from "./edition.js";

/** @import { Board, Work } from "../protocol.js" */

/**
 * @typedef {object} SavedMachine
 * @property {string} image The file that the segments apply to.
 * @property {string | null} labs The file of labs that the machine has loaded.
 * @property {number | null} revision The machine's number for the stored work.
 * @property {ArrayBuffer} devices
 * @property {number[]} segments
 * @property {Uint8Array[]} unsent
 *
 * @typedef {{ work?: Work, machine?: SavedMachine, overview?: Pick<Board, "course" | "handouts" | "lab"> }} Saved
 */

const OWNER = Math.random();
const ADVICE = "Export it under “Your work” before you leave this page.";
/** @type {Record<string, string>} By the name of the error. */
const PROBLEMS = {
  QuotaExceededError: `The browser's storage is full, so your latest work isn't saved. ${ADVICE}`,
  OtherOwner: `Another tab has taken over your lab, so what you do here isn't saved. ${ADVICE}`,
  VersionError: "Your work was saved by a newer edition of this book, and hasn't been changed. Reload the page.",
  OnlyWork: "The browser's storage is nearly full. Your progress and files are saved, but your cluster isn't. Free some disk space.",
};
const UNAVAILABLE = `This browser doesn't let the book store anything, so your work isn't saved. ${ADVICE}`;

/** @type {string | null} Why the stored work couldn't be read. In that case, it mustn't be replaced. */
let readFailure = null;
/** @type {(() => void)[]} Messages for the service worker. Copying them all at once would delay typing. */
const outbox = [];

/** @returns {Promise<Saved>} Empty if storage is unavailable. */
export async function load() {
  try {
    // The previous page's last save may still be under way.
    await send(null);
    const [work, machine, overview] = await database.read(["work", "machine", "overview"]);
    readFailure = null;
    return { work, machine, overview };
  } catch (error) {
    readFailure = /** @type {Error} */ (error).name;
    return {};
  }
}

/**
 * Makes this page the only one that may write, and then reads what the previous one left.
 * @param {AbortSignal} lost Aborted once this page has lost the lock. It may be suspended at any `await`.
 * @returns {Promise<Saved>}
 */
export async function claim(lost) {
  await send(null);
  const [replaces = null] = await database.read(["owner"]).catch(() => []);
  lost.throwIfAborted();

  const error = await send({ owner: OWNER, claims: true, replaces, records: [] });
  const saved = await load();
  lost.throwIfAborted();
  report(readFailure ?? error);
  return saved;
}

/**
 * @param {SavedMachine} machine
 * @returns {Promise<import("./emulator.js").Snapshot | null>} Null if a part of it is gone.
 */
export async function loadSnapshot({ devices, segments }) {
  const found = await database.read(segments).catch(() => null);
  return found?.every(Boolean) ? { devices, segments: segments.map((id, index) => [id, found[index]]) } : null;
}

/**
 * @param {Pick<database.Change, "records" | "segments">} change
 * @returns {Promise<string | null>} The name of the error, if nothing was written.
 */
export async function store(change) {
  return readFailure ?? send({ ...change, owner: OWNER });
}

/** @param {string | null} error The result of `store`. */
export function report(error) {
  const problem = error && (PROBLEMS[error] ?? UNAVAILABLE);
  const isUnseen = problem && problem !== state.storageProblem && document.documentElement.dataset.workbench === "closed";
  update({ storageProblem: problem, error: isUnseen ? problem : state.error });
}

/**
 * @param {database.Change | null} change Null only waits for earlier changes.
 * @returns {Promise<string | null>}
 */
async function send(change) {
  const worker = serviceWorker();
  if (!worker) {
    return change && database.write(change);
  }

  const { port1, port2 } = new MessageChannel();
  const segments = change?.records.filter(([key]) => typeof key === "number") ?? [];
  const rest = change && { ...change, records: change.records.filter((record) => !segments.includes(record)) };
  segments.forEach((record) => outbox.push(() => worker.postMessage({ sender: OWNER, record })));
  outbox.push(() => worker.postMessage({ sender: OWNER, change: rest }, [port2]));
  sendNext();

  return new Promise((resolve) => {
    port1.onmessage = ({ data }) => resolve(data);
    // The worker of a new edition may have replaced this one.
    worker.onstatechange = () => worker.state === "redundant" && resolve("AbortError");
  }).finally(() => port1.close());
}

function sendNext() {
  outbox.shift()?.();
  if (outbox.length) {
    window.setTimeout(sendNext);
  }
}

/** Hands every change to the service worker now, because this page may not run again. */
export function flush() {
  outbox.splice(0).forEach((post) => post());
}
