// The swarmlab inside an emulator: loading it, and exchanging messages with it. It neither changes the page nor saves anything.

import { toBase64 } from "../bytes.js";
import { download, forget } from "./edition.js";
import { loadEmulator } from "./emulator.js";
import { Line } from "./line.js";
import { loadSnapshot } from "./saved.js";

/** @import { Edition } from "./edition.js" */
/** @import { SavedMachine } from "./saved.js" */
/** @typedef {(data: string | ArrayBuffer, names: string[]) => void} Listener Also gets the names of the message's entries. */

/** The requests of `call` have numbers above those of the page. */
const FIRST_ID = 2 ** 40;

/**
 * Returns a paused guest, which continues from the stored machine if that fits the edition's image.
 * @param {Edition} edition
 * @param {SavedMachine | undefined} stored
 * @param {(text: string) => void} onProgress
 * @returns {Promise<Guest>}
 */
export async function loadGuest(edition, stored, onProgress) {
  const snapshot = stored?.image === edition.machine.image.file ? loadSnapshot(stored) : Promise.resolve(null);
  const emulator = await loadEmulator(edition.machine, snapshot, onProgress);
  return new Guest(emulator, edition, (await snapshot) ? stored : undefined);
}

export class Guest {
  /** @type {Parameters<Listener>[]} What has arrived before anyone listened. */
  #early = [];
  /** @type {Listener} */
  #listener = (...message) => this.#early.push(message);
  /** @type {Map<number, (reply: { value?: any, error?: string }) => void>} */
  #calls = new Map();
  #lastId = FIRST_ID;
  /** @type {Promise<void> | undefined} */
  #provisioned;

  /**
   * @param {import("./emulator.js").Emulator} emulator
   * @param {Edition} edition
   * @param {SavedMachine | undefined} resumed
   */
  constructor(emulator, edition, resumed) {
    this.emulator = emulator;
    this.edition = edition;
    this.resumed = resumed;
    this.line = new Line(emulator.port(), resumed?.unsent ?? [], (data) => this.#receive(data));
  }

  /** @returns {Promise<void>} Resolves once the running guest has the edition's labs and, if it's new, today's date. */
  provision() {
    this.#provisioned ??= this.#provision();
    return this.#provisioned;
  }

  /** @param {Listener} listener Gets every message since the start, except the replies to `call`. */
  listen(listener) {
    this.#listener = listener;
    this.#early.splice(0).forEach((message) => listener(...message));
  }

  /**
   * @param {object} message
   * @returns {Promise<any>}
   */
  call(message) {
    return new Promise((resolve, reject) => {
      const id = ++this.#lastId;
      this.#calls.set(id, ({ value, error }) => (error ? reject(new Error(error)) : resolve(value)));
      this.line.send(JSON.stringify({ ...message, id }));
    });
  }

  destroy() {
    this.#listener = () => {};
    this.line.close();
    this.emulator.destroy();
  }

  async #provision() {
    const { labs } = this.edition;
    if (this.resumed?.labs !== labs) {
      const base64 = toBase64(await download(labs));
      await this.call({ do: "load-labs", base64 }).catch((error) => forget(labs).then(() => Promise.reject(error)));
    }
    if (!this.resumed) {
      this.emulator.setDate();
    }
  }

  /** @param {string | ArrayBuffer} data */
  #receive(data) {
    const entries = typeof data === "string" ? JSON.parse(data) : { output: data };
    const caller = this.#calls.get(entries.reply?.id);

    if (caller) {
      this.#calls.delete(entries.reply.id);
      caller(entries.reply);
    } else {
      this.#listener(data, Object.keys(entries));
    }
  }
}
