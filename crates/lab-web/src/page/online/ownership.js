// Lets one tab at a time run the machine. Without HTTPS there are no locks, and only the database refuses a second writer.

import { ask } from "../state.js";
import { NAME } from "./database.js";

/** How long a page that was just left may take to release the lock. */
const NAVIGATION_MS = 1500;
/** How long another tab may take to save and hand over. */
const HANDOVER_MS = 20000;
export const IN_OTHER_TAB = "Your lab is open in another tab";

/**
 * @param {() => boolean} mayAsk Whether to offer to take the machine from another tab.
 * @param {() => void} onWanted Called when another tab wants to take it from this one.
 * @returns {Promise<(() => void) | null>} A function that gives it up, or null if another tab keeps it.
 */
export async function own(mayAsk, onWanted) {
  const channel = new BroadcastChannel(NAME);
  let unlock = await lock(NAVIGATION_MS);

  if (!unlock && mayAsk() && (await ask(`${IN_OTHER_TAB}, and can run in only one. Nothing is lost if you move it.`, "Move it here"))) {
    channel.postMessage("wanted");
    unlock = await lock(HANDOVER_MS);
  }
  if (!unlock) {
    return null;
  }

  channel.onmessage = onWanted;
  return () => {
    channel.close();
    unlock();
  };
}

/**
 * @param {number} timeout
 * @returns {Promise<(() => void) | null>}
 */
function lock(timeout) {
  const signal = AbortSignal.timeout(timeout);
  return new Promise((resolve, reject) => {
    const hold = () => new Promise((release) => resolve(() => release(null)));
    navigator.locks.request(NAME, { signal }, hold).catch(reject);
  }).catch(() => (signal.aborted ? null : () => {}));
}
