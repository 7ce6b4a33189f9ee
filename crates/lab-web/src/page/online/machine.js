// The online book's stand-in for a WebSocket: an emulated machine, which each page resumes where the last one left it.

import { toBase64 } from "../bytes.js";
import { state, update } from "../state.js";
import { Autosave } from "./autosave.js";
import { currentEdition, download, forget, keep, serviceWorker } from "./edition.js";
import { loadEmulator } from "./emulator.js";
import { evictionWarning, requestPersistence } from "./eviction.js";
import { Line } from "./line.js";
import { IN_OTHER_TAB, own } from "./ownership.js";
import { claim, loadSnapshot, report } from "./saved.js";

/** @import { Edition } from "./edition.js" */
/** @import { Saved } from "./saved.js" */

/** The machine's own requests have numbers above those of the page. */
const FIRST_ID = 2 ** 40;
/** The entry of the board that also changes in an idle lab. */
const PLOTS = "picture:plots";
const REBUILT = "Your progress and files are back. Each chapter's cluster is rebuilt from the steps you finished when you start it.";

export class Machine {
  /** @type {number} */
  readyState = WebSocket.CONNECTING;
  onopen = () => {};
  onclose = () => {};
  /** @type {(event: { data: any }) => void} */
  onmessage = () => {};
  /** @type {Autosave | undefined} */
  autosave;

  /** @type {import("./emulator.js").Emulator | undefined} */
  #emulator;
  /** @type {Line | undefined} */
  #line;
  /** @type {(() => void) | null} */
  #disown = null;
  #closed = new AbortController();
  /** @type {(string | ArrayBuffer)[]} What arrived before the machine was ready. */
  #early = [];
  /** @type {Map<number, (reply: { value?: any, error?: string }) => void>} */
  #calls = new Map();
  #lastId = FIRST_ID;

  /** @param {() => boolean} isRequested Whether the reader asked for the lab, rather than only opening a page. */
  constructor(isRequested) {
    this.#start(isRequested).catch((error) => {
      if (!this.#closed.signal.aborted) {
        update({ error: `The lab could not be started in this page: ${error.message}` });
      }
      this.close();
    });
  }

  /** @param {string | Uint8Array} message */
  send(message) {
    this.#line?.send(message);
  }

  /** Stops the machine without saving it. */
  close() {
    this.autosave?.stop();
    this.#line?.close();
    this.#emulator?.destroy();
    this.#disown?.();
    this.#emulator = undefined;

    if (this.readyState !== WebSocket.CLOSED) {
      this.readyState = WebSocket.CLOSED;
      this.#closed.abort();
      this.onclose();
    }
  }

  /** @param {() => boolean} isRequested */
  async #start(isRequested) {
    update({ loading: "Loading the lab…", pausedBecause: null });
    const edition = await currentEdition();

    this.#disown = await own({ mayAsk: isRequested, onWanted: () => this.#handOver(), onLost: () => this.#giveUp() });
    if (!this.#disown) {
      update({ pausedBecause: IN_OTHER_TAB });
      this.close();
      return;
    }

    const { signal } = this.#closed;
    const { work, machine: stored } = await claim(signal);
    protectWork({ isFirstLab: !work && !stored });

    const snapshot = stored?.image === edition.machine.image.file ? loadSnapshot(stored) : Promise.resolve(null);
    const emulator = await loadEmulator(edition.machine, snapshot, (loading) => signal.aborted || update({ loading }));
    const saved = { work, machine: (await snapshot) ? stored : undefined };
    this.#emulator = emulator;
    signal.throwIfAborted();

    emulator.run();
    const line = new Line(emulator.port(), saved.machine?.unsent ?? [], (message) => this.#receive(message));
    this.#line = line;
    await this.#provision(edition, saved);

    // Only now does the machine have all of the stored work, which saving would otherwise replace.
    this.autosave = new Autosave({ emulator, line, edition, call: (message) => this.#call(message) }, saved);
    this.#followPage();
    this.#open();
    keep(edition.scripts);
  }

  /**
   * Gives the machine this edition's labs and, if it's new, the reader's work.
   * @param {Edition} edition
   * @param {Saved} saved
   */
  async #provision({ labs }, { work, machine }) {
    update({ loading: "Loading the lab…" });
    if (machine?.labs !== labs) {
      const base64 = toBase64(await download(labs));
      await this.#call({ do: "load-labs", base64 }).catch((error) => forget(labs).then(() => Promise.reject(error)));
    }
    if (machine) {
      return;
    }

    this.#emulator?.setDate();
    if (work) {
      await this.#call({ do: "import-work", name: "in this browser", text: JSON.stringify(work), yes: true });
      update({ notice: REBUILT });
    }
  }

  #open() {
    this.readyState = WebSocket.OPEN;
    this.onopen();
    this.#early.splice(0).forEach((message) => this.#receive(message));
  }

  #followPage() {
    const { signal } = this.#closed;
    document.addEventListener("visibilitychange", () => this.#followVisibility(), { signal });
    window.addEventListener("pagehide", () => {
      this.autosave?.saveAtOnce();
      this.close();
    }, { signal });

    window.addEventListener("beforeunload", (event) => {
      // Only a service worker can finish a save after the page has gone.
      if (state.storageProblem || (!serviceWorker() && this.autosave?.isPending())) {
        event.preventDefault();
        this.autosave?.save();
      }
    }, { signal });
  }

  /** A hidden page costs no CPU time, and the browser may discard it without notice. */
  async #followVisibility() {
    if (document.hidden) {
      this.autosave?.saveAtOnce();
      await this.autosave?.syncWork();
    }

    if (document.hidden) {
      this.#emulator?.pause();
    } else {
      this.#emulator?.run();
    }
  }

  /** Gives the machine to another tab, unless that would lose work. */
  async #handOver() {
    await this.autosave?.saveAtOnce();
    if (!state.storageProblem) {
      update({ pausedBecause: IN_OTHER_TAB });
      this.close();
    }
  }

  /** Stops a machine that another tab has taken. If it has work that couldn't be saved, it stays open for an export. */
  #giveUp() {
    if (this.autosave && state.storageProblem) {
      this.autosave.stop();
      this.#disown?.();
      report("OtherOwner");
    } else {
      update({ pausedBecause: IN_OTHER_TAB });
      this.close();
    }
  }

  /**
   * @param {object} message
   * @returns {Promise<any>}
   */
  #call(message) {
    return new Promise((resolve, reject) => {
      const id = ++this.#lastId;
      this.#calls.set(id, ({ value, error }) => (error ? reject(new Error(error)) : resolve(value)));
      this.send(JSON.stringify({ ...message, id }));
    });
  }

  /** @param {string | ArrayBuffer} data */
  #receive(data) {
    const entries = typeof data === "string" ? JSON.parse(data) : { output: data };
    const caller = this.#calls.get(entries.reply?.id);

    if (caller) {
      this.#calls.delete(entries.reply.id);
      caller(entries.reply);
    } else if (this.readyState === WebSocket.CONNECTING) {
      this.#early.push(data);
    } else if (this.readyState === WebSocket.OPEN) {
      this.onmessage({ data });
      if (Object.keys(entries).some((name) => name !== PLOTS)) {
        this.autosave?.touch();
      }
    }
  }
}

/**
 * Requests persistent storage. Only the first lab interrupts the reader with a prompt or a warning.
 * @param {{ isFirstLab: boolean }} options
 */
async function protectWork({ isFirstLab }) {
  await requestPersistence({ mayPrompt: isFirstLab });
  if (isFirstLab) {
    update({ notice: state.notice ?? evictionWarning() });
  }
}
