// Decides when to save a running machine, and keeps a copy of the reader's work up to date.

import { state } from "../state.js";
import { flush, report, store } from "./saved.js";

/** @import { Work } from "../protocol.js" */

/** The time from a change until it's saved. A crash loses this much, plus the time of the write. */
const SAVE_DELAY_MS = 4000;
/** The work is copied once the lab has been quiet for this long, so that the copy is current when the page closes. */
const QUIET_MS = 700;

export class Autosave {
  #guest;
  /** @type {number | null} */
  #revision;
  #isWorkStored = true;
  #isSyncing = false;
  #isStopped = false;
  #saveTimer = 0;
  #syncTimer = 0;

  /**
   * @param {import("./guest.js").Guest} guest
   * @param {Work | undefined} work
   */
  constructor(guest, work) {
    this.#guest = guest;
    this.#revision = guest.resumed?.revision ?? null;
    this.work = work;
  }

  /** @returns {boolean} Whether a change is waiting to be saved. */
  isPending() {
    return this.#saveTimer !== 0;
  }

  /** Notes that the reader has done or seen something. An idle lab isn't saved again, which spares the disk. */
  touch() {
    window.clearTimeout(this.#syncTimer);
    this.#syncTimer = window.setTimeout(() => this.syncWork(), QUIET_MS);
    this.#schedule();
  }

  /** Updates the copy of the reader's work. */
  async syncWork() {
    if (this.#isSyncing || this.#isStopped) {
      return;
    }

    // If the progress file is damaged, the page already says so, and the last good copy stays.
    this.#isSyncing = true;
    const reply = await this.#guest.call({ do: "sync-work", known: this.#revision }).catch(() => null);
    this.#isSyncing = false;
    if (!reply) {
      return;
    }

    const { revision, isWhole, changed, removed } = reply;
    const before = isWhole ? undefined : this.work;
    this.#revision = revision;
    this.work = {
      ...changed,
      chapters: merge(before?.chapters, changed.chapters, removed.chapters),
      files: merge(before?.files, changed.files, removed.files),
    };

    const parts = [changed.chapters, changed.files, removed.chapters, removed.files];
    const details = [before, changed].map((work) => JSON.stringify([work?.last_chapter, work?.left_out, work?.practice]));
    if (details[0] !== details[1] || parts.some((part) => Object.keys(part).length)) {
      this.#isWorkStored = false;
      this.#schedule();
    }
  }

  /** Saves the machine as it is at the moment of the call, if anything has happened. */
  async save() {
    if (!this.isPending() || this.#isStopped) {
      return;
    }
    window.clearTimeout(this.#saveTimer);
    this.#saveTimer = 0;

    const began = performance.now();
    const { emulator, line, edition } = this.#guest;
    const { added, all } = emulator.memory.capture();
    const origin = { image: edition.machine.image.file, labs: edition.labs, revision: this.#revision };
    const machine = { ...origin, devices: emulator.devices(), segments: all, unsent: line.unsent() };

    const stored = store({ records: [...added, ...this.#workRecords(), ["machine", machine]], segments: all });
    this.#isWorkStored = true;
    performance.measure("save", { start: began, detail: added.length });

    const error = await stored;
    if (this.#isStopped) {
      return;
    }
    if (error) {
      await this.#recover(error, error === "MissingSegment" ? all : added.map(([id]) => id));
    } else {
      report(null);
    }
  }

  /** Like `save`, for a page that is being hidden or closed. Containers may have written something that no one saw. */
  saveAtOnce() {
    this.#schedule();
    const saved = this.save();
    flush();
    return saved;
  }

  stop() {
    this.#isStopped = true;
  }

  #schedule() {
    this.#saveTimer ||= window.setTimeout(() => {
      this.save();
      this.syncWork();
    }, SAVE_DELAY_MS);
  }

  /** @returns {[string, unknown][]} */
  #workRecords() {
    const { course, handouts, lab } = state.board;
    return Object.entries({ ...(course && { overview: { course, handouts, lab } }), ...(!this.#isWorkStored && { work: this.work }) });
  }

  /**
   * @param {string} error
   * @param {number[]} lost
   */
  async #recover(error, lost) {
    this.#guest.emulator.memory.repeat(lost);
    this.#isWorkStored = false;
    this.#schedule();

    if (error === "QuotaExceededError") {
      report((await this.#storeOnlyWork()) ?? "OnlyWork");
    } else if (error !== "MissingSegment") {
      report(error);
    }
  }

  /** @returns {Promise<string | null>} The name of the error, if even the work can't be stored. */
  async #storeOnlyWork() {
    // The older snapshot mustn't be resumed over the work, but the next save builds on its segments.
    const storeWork = () => store({ records: [...this.#workRecords(), ["machine", undefined]] });
    const error = await storeWork();
    if (error !== "QuotaExceededError") {
      return error;
    }

    // A full storage still accepts a write that only deletes.
    return (await store({ records: [], segments: [] })) ?? storeWork();
  }
}

/**
 * @param {object | undefined} before
 * @param {object} changed
 * @param {string[]} removed
 * @returns {Record<string, unknown>}
 */
function merge(before, changed, removed) {
  return Object.fromEntries(Object.entries({ ...before, ...changed }).filter(([key]) => !removed.includes(key)));
}
