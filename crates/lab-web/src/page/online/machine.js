// The online book's stand-in for a WebSocket: an emulated machine, which each page resumes where the last one left it.

import { state, update } from "../state.js";
import { Autosave } from "./autosave.js";
import { currentEdition, keep, serviceWorker } from "./edition.js";
import { evictionWarning, requestPersistence } from "./eviction.js";
import { loadGuest } from "./guest.js";
import { IN_OTHER_TAB, own } from "./ownership.js";
import { claim, report } from "./saved.js";
import { takeStandby } from "./standby.js";

/** @typedef {() => import("../connection.js").Message | undefined} FirstRequest Nothing if the reader has only opened a page. */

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

  /** @type {import("./guest.js").Guest | undefined} */
  #guest;
  /** @type {(() => void) | null} */
  #disown = null;
  #closed = new AbortController();

  /** @param {FirstRequest} firstRequest */
  constructor(firstRequest) {
    this.#start(firstRequest).catch((error) => {
      if (!this.#closed.signal.aborted) {
        update({ error: `The lab could not be started in this page: ${error.message}` });
      }
      this.close();
    });
  }

  /** @param {string | Uint8Array} message */
  send(message) {
    this.#guest?.line.send(message);
  }

  /** Stops the machine without saving it. */
  close() {
    this.autosave?.stop();
    this.#guest?.destroy();
    this.#disown?.();
    this.#guest = undefined;

    if (this.readyState !== WebSocket.CLOSED) {
      this.readyState = WebSocket.CLOSED;
      this.#closed.abort();
      this.onclose();
    }
  }

  /** @param {FirstRequest} firstRequest */
  async #start(firstRequest) {
    update({ loading: "Loading the lab…", pausedBecause: null });
    const edition = await currentEdition();

    this.#disown = await own({ mayAsk: () => Boolean(firstRequest()), onWanted: () => this.#handOver(), onLost: () => this.#giveUp() });
    if (!this.#disown) {
      update({ pausedBecause: IN_OTHER_TAB });
      this.close();
      return;
    }

    const { signal } = this.#closed;
    const saved = await claim(signal);
    const { work, machine } = saved;
    protectWork({ isFirstLab: !work && !machine });

    const onProgress = (/** @type {string} */ loading) => signal.aborted || update({ loading });
    const guest = await (takeStandby(firstRequest()?.chapter, saved, onProgress) ?? loadGuest(edition, machine, onProgress));
    this.#guest = guest;
    signal.throwIfAborted();

    update({ loading: "Loading the lab…" });
    guest.emulator.run();
    await guest.provision();
    if (work && !guest.resumed) {
      await guest.call({ do: "import-work", name: "in this browser", text: JSON.stringify(work), yes: true });
      update({ notice: REBUILT });
    }

    // Only now does the machine have all of the stored work, which saving would otherwise replace.
    this.autosave = new Autosave(guest, work);
    this.#followPage();
    this.readyState = WebSocket.OPEN;
    this.onopen();
    guest.listen((data, names) => this.#receive(data, names));
    keep(edition.scripts);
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
      this.#guest?.emulator.pause();
    } else {
      this.#guest?.emulator.run();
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
   * @param {string | ArrayBuffer} data
   * @param {string[]} names
   */
  #receive(data, names) {
    this.onmessage({ data });
    if (names.some((name) => name !== PLOTS)) {
      this.autosave?.touch();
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
