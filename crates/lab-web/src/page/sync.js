// Keeps drafts and quiz results the same in all tabs, and with `swarmlab serve`, because the browser's storage belongs to one port.
// The page sends only what differs from the server's last answer, so work in other browsers, or without the server, is kept.

import { NOT_CONNECTED, request } from "./connection.js";
import { followDrafts } from "./editor/files.js";
import { IS_ONLINE } from "./site.js";
import { onUpdate, state, update } from "./state.js";
import { BOOK, onStored, recall, remember } from "./storage.js";

/** @typedef {Record<string, any>} Entries */

/** The pause between two requests, in which keystrokes add up. */
const PAUSE_MS = 300;

export function mountSync() {
  keepInSync("quizzes", (quizzes) => update({ quizzes }));
  keepInSync("drafts", followDrafts);
}

/**
 * @param {"drafts" | "quizzes"} kind
 * @param {(entries: Entries) => unknown} show
 */
function keepInSync(kind, show) {
  const name = `${kind}-on-server`;
  /** @type {Entries} */
  let onServer = recall(name, {});
  /** @type {Entries | null} What the page had at its last request. Null asks for another. */
  let sent = null;
  let isBusy = false;

  async function exchange() {
    const before = state[kind];
    sent = before;
    const { value, error } = await request({ do: "sync-notes", book: BOOK ?? "", kind, changes: changes(onServer, before) });
    if (!value) {
      update(error === NOT_CONNECTED ? {} : { error });
      return;
    }

    const merged = Object.fromEntries(Object.entries({ ...value, ...changes(before, state[kind]) }).filter(([, entry]) => entry));
    const hasNews = Object.keys(changes(state[kind], merged)).length > 0;
    onServer = value;
    // If only the server's copy were stored, the next page would take the missing entries for deleted ones.
    if (remember(kind, merged)) {
      remember(name, value);
    }
    if (hasNews) {
      show(merged);
    }
  }

  async function catchUp() {
    if (state.connection !== "connected") {
      sent = null;
    } else if (!isBusy && sent !== state[kind]) {
      isBusy = true;
      await exchange();
      await new Promise((resolve) => window.setTimeout(resolve, PAUSE_MS));
      isBusy = false;
      catchUp();
    }
  }

  if (!IS_ONLINE) {
    onUpdate(catchUp);
  }
  onStored(name, () => (onServer = recall(name, {})));
  // The tab that made a change sends it. A tab that merely follows would send a stale copy.
  onStored(kind, () => {
    sent = recall(kind, {});
    show(sent);
  });
  window.addEventListener("focus", () => {
    sent = null;
    update({});
  });
}

/**
 * @param {Entries} before
 * @param {Entries} after
 * @returns {Entries} The entries that differ, with null for those that were removed.
 */
function changes(before, after) {
  const text = (/** @type {object | undefined} */ entry) => JSON.stringify(entry, Object.keys(entry ?? {}).sort());
  const keys = Object.keys({ ...before, ...after }).filter((key) => text(before[key]) !== text(after[key]));
  return Object.fromEntries(keys.map((key) => [key, after[key] ?? null]));
}
