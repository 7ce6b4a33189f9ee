// The marking page's state, and the requests that change it. `lab_teach::marking::page` answers them.

import { fromBase64, saveFile } from "../bytes.js";
import { request } from "../connection.js";
import { update } from "../state.js";

/**
 * @typedef {"Queue" | "Class" | "Term" | "Files"} Tab
 * @typedef {{ item: string, topic: string, who: string, why: string }} Entry
 * @typedef {{ assignment: string, assignments: string[], title: string, author: string, queue: Entry[],
 *   students: [id: string, name: string, hasWork: boolean][] }} Overview
 * @typedef {{ id: string, path: string, source: string, added: string, status: string }} Submitted
 * @typedef {{ path: string, bytes: number, is_sheet: boolean, text: string | null }} Attachment
 * @typedef {"accept" | "excuse" | "withdraw" | { give: string } | { assign: string } | { date: string }} Action
 * @typedef {{
 *   item: string, state: string, kind: string, who: string, title: string, why: string | null, points: number | null, most: number,
 *   can_accept: boolean, accepting: string, needs_date: boolean, partners: string[], handed_in: Attachment[],
 *   task: import("../protocol.js").Markup, answer: string, replay: [command: string, output: string][],
 *   checks: { words: string, status: string, expected: string, seen: string }[], nodes: string[], message: string, notes: string[],
 *   presets: [points: number, comment: string][], alike: [item: string, state: string][], files: Submitted[],
 *   history: { time: string, text: string, undo: string | null }[]
 * }} Item
 */

export const desk = {
  assignment: new URLSearchParams(location.search).get("assignment") ?? "",
  /** @type {Tab} */
  tab: "Queue",
  /** @type {Overview | null} */
  overview: null,
  /** @type {Item | null} */
  item: null,
  /** @type {any} The content of any tab but the queue, or null while it loads. */
  table: null,
  filter: "",
  /** Whether a decision also applies to the answers that failed in the same way. */
  together: false,
  /** Whether it leaves out the student's partners. */
  alone: false,
  /** @type {Map<string, string>} The comments that were typed and aren't saved yet, by item. */
  drafts: new Map(),
  /** @type {{ item: string, decisions: string[], typed: string }[]} What this page has decided, latest last. */
  decided: [],
  isBusy: false,
};

/**
 * @param {import("../connection.js").Message} message
 * @returns {Promise<any>} The result, or undefined after an error, which the page shows.
 */
export async function call(message) {
  const { value, error } = await request({ ...message, assignment: desk.assignment });
  if (error) {
    update({ error });
  }
  return value;
}

/**
 * Runs one action at a time. A key that is pressed meanwhile is dropped, because it would act on an item that nobody has seen.
 * @param {() => Promise<unknown>} action
 */
async function exclusively(action) {
  if (desk.isBusy) {
    return;
  }
  desk.isBusy = true;
  update({ error: null, notice: null });
  await action().finally(() => Object.assign(desk, { isBusy: false }));
  update({});
}

/**
 * Loads the queue, and then the item that `choose` names.
 * @param {(queue: Entry[]) => string | undefined} choose
 */
async function load(choose) {
  const overview = (await call({ do: "queue" })) ?? desk.overview;
  const name = choose(overview?.queue ?? []);
  const item = name ? await call({ do: "item", item: name }) : null;
  Object.assign(desk, { overview, item, assignment: overview?.assignment ?? desk.assignment, tab: "Queue", together: false, alone: false });

  await update({});
  document.querySelectorAll("form").forEach((form) => form.reset());
  document.querySelector(".queue [aria-current]")?.scrollIntoView({ block: "nearest" });
  document.getElementById("item")?.focus();
}

/** @returns {number} The open item's position in the queue, or -1. */
export function position() {
  return desk.overview?.queue.findIndex(({ item }) => item === desk.item?.item) ?? -1;
}

/** @param {string} [name] By default, the first in the queue. */
export function openItem(name) {
  exclusively(() => load((queue) => name ?? queue[0]?.item));
}

/** @param {number} step */
export function move(step) {
  const next = position() + step;
  exclusively(() => load((queue) => queue.at(next % queue.length)?.item));
}

/** @param {Tab} tab */
export function openTab(tab) {
  if (tab === "Queue") {
    openItem(position() < 0 ? undefined : desk.item?.item);
    return;
  }
  exclusively(async () => {
    Object.assign(desk, { tab, table: null, filter: "" });
    Object.assign(desk, { table: await call({ do: tab.toLowerCase() }) });
  });
}

/**
 * Decides about the open item. If that settles an entry of the queue, the next one opens.
 * @param {Action} action
 * @param {string} [preset] The start of the comment. What was typed follows it.
 */
export function decide(action, preset = "") {
  const { item, together, alone } = desk;
  const at = position();
  if (!item) {
    return;
  }

  exclusively(async () => {
    const items = [[item.item, item.state], ...(together ? item.alike : [])];
    // The student reads no comment on a date.
    const typed = typeof action === "object" && "date" in action ? "" : (desk.drafts.get(item.item) ?? "");
    const decisions = await call({ do: "decide", items, action, alone, comment: `${preset} ${typed}`.trim() });
    if (!decisions) {
      // What was typed stays in the form.
      Object.assign(desk, { item: (await request({ do: "item", item: item.item, assignment: desk.assignment })).value ?? item });
      return;
    }

    desk.decided.push({ item: item.item, decisions, typed });
    if (typed) {
      desk.drafts.delete(item.item);
    }
    const following = new Set(desk.overview?.queue.slice(at + 1).map((entry) => entry.item));
    await load((queue) => (at < 0 ? item.item : (queue.find((entry) => following.has(entry.item)) ?? queue[0])?.item));
    const students = [item.who, ...(alone ? [] : item.partners)].join(", ");
    update({ notice: `Saved for ${students}${items.length > 1 ? ` and ${items.length - 1} more` : ""}. Press U to undo.` });
  });
}

/** @param {string} [decision] By default, the latest in this page. */
export function undo(decision) {
  exclusively(async () => {
    const last = decision ? { item: desk.item?.item, decisions: [decision], typed: "" } : desk.decided.pop();
    if (last && (await call({ do: "undo", decisions: last.decisions }))) {
      if (last.item && last.typed) {
        desk.drafts.set(last.item, last.typed);
      }
      await load(() => last.item);
      update({ notice: "Undone." });
    }
  });
}

/**
 * Saves a file that the server sends in Base64.
 * @param {import("../connection.js").Message} message
 * @param {string} name
 */
export async function download(message, name) {
  const base64 = await call(message);
  if (base64 !== undefined) {
    saveFile(name, "application/octet-stream", fromBase64(base64));
  }
}
