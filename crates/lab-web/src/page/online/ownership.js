// Lets one tab at a time run the machine. Without HTTPS there are no locks, and only the database refuses a second writer.
//
// A tab that wants the machine broadcasts "wanted". The owner answers "saving", and then releases the lock or answers "refused".
// A suspended owner can't answer, so its lock is stolen. It saved when it was hidden, and the database refuses its later writes.

import { ask, update } from "../state.js";
import { NAME } from "./database.js";

/**
 * @typedef {() => void} Release
 * @typedef {object} Owner
 * @property {() => boolean} mayAsk Whether to offer to take the machine from another tab.
 * @property {() => Promise<void>} onWanted Called when another tab wants it. Returning without releasing it is a refusal.
 * @property {() => void} onLost Called when this tab wakes up, if another has taken it.
 */

/** How long a page that was just left may take to release the lock. */
const NAVIGATION_MS = 1500;
/** A tab that doesn't answer within this time counts as suspended. */
const ANSWER_MS = 5000;
/** How long a tab that has answered may take to save and hand over. */
const HANDOVER_MS = 20000;
export const IN_OTHER_TAB = "Your lab is open in another tab";
const STOLEN = "The other tab didn't respond, so your lab continues from its last save.";
const REFUSED = "The other tab can't save your lab, so it wasn't moved. Continue there, or export your work there and close that tab.";

/**
 * @param {Owner} owner
 * @returns {Promise<Release | null>} Null if another tab keeps the machine.
 */
export async function own({ mayAsk, onWanted, onLost }) {
  let unlock = await lock({ signal: AbortSignal.timeout(NAVIGATION_MS) }, onLost);
  if (!unlock && mayAsk() && (await ask(`${IN_OTHER_TAB}, and can run in only one. Your work moves with it.`, "Move it here"))) {
    unlock = await takeOver(onLost);
  }
  if (!unlock) {
    return null;
  }

  const channel = new BroadcastChannel(NAME);
  let isReleased = false;
  channel.onmessage = async ({ data }) => {
    if (data !== "wanted") {
      return;
    }
    channel.postMessage("saving");
    await onWanted();
    if (!isReleased) {
      channel.postMessage("refused");
    }
  };

  return () => {
    isReleased = true;
    channel.close();
    unlock();
  };
}

/** @returns {Promise<boolean>} Whether a tab runs the machine, as far as the browser tells. */
export async function isOwned() {
  const unlock = await lock({ mode: "shared", signal: AbortSignal.timeout(NAVIGATION_MS) }, () => {});
  unlock?.();
  return !unlock;
}

/**
 * @param {() => void} onLost
 * @returns {Promise<Release | null>} Null if the owner refuses.
 */
async function takeOver(onLost) {
  const channel = new BroadcastChannel(NAME);
  const waiting = new AbortController();
  let timer = window.setTimeout(() => waiting.abort(), ANSWER_MS);
  let isRefused = false;

  channel.onmessage = ({ data }) => {
    isRefused ||= data === "refused";
    window.clearTimeout(timer);
    timer = window.setTimeout(() => waiting.abort(), isRefused ? 0 : HANDOVER_MS);
  };
  channel.postMessage("wanted");
  const unlock = await lock({ signal: waiting.signal }, onLost);
  window.clearTimeout(timer);
  channel.close();

  if (unlock) {
    return unlock;
  }
  if (isRefused) {
    update({ error: REFUSED });
    return null;
  }
  update({ notice: STOLEN });
  return lock({ steal: true }, onLost);
}

/**
 * @param {LockOptions} options
 * @param {() => void} onLost
 * @returns {Promise<Release | null>} Null if the signal ends the wait.
 */
function lock(options, onLost) {
  return new Promise((resolve, reject) => {
    let isHeld = false;
    const hold = () => new Promise((release) => {
      isHeld = true;
      resolve(() => {
        isHeld = false;
        release(null);
      });
    });
    navigator.locks.request(NAME, options, hold).catch((error) => (isHeld ? onLost() : reject(error)));
  }).catch(() => (options.signal?.aborted ? null : () => {}));
}
