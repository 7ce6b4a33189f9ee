// Sends what a page sends while its reader clicks every Run and "Solve for me" without a pause.

import { Line, serialPort } from "../../../crates/lab-web/src/page/online/line.js";

/** @typedef {{ id: string, commands: { node: string, isEdit: boolean }[] }} Step An exercise has no commands. */

const ROWS = 24;
const COLUMNS = 220;
const OUTPUT_HEADER_BYTES = 13;
const POLL_MS = 50;
const RETRY_MS = 1000;
const TIMEOUT_MS = 300_000;
/** As in autosave.js. */
const QUIET_MS = 700;
const SAVE_DELAY_MS = 4000;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

export class Reader {
  /** The size of all messages from the machine. */
  bytes = 0;
  #chapter;
  #page;
  #line;
  #board = {};
  #replies = new Map();
  #lastId = 0;
  #hasPrompt = false;
  #sync = { isBusy: true, known: null, quietTimer: 0, saveTimer: 0 };

  /**
   * @param {import("./computer.mjs").Computer} computer
   * @param {string} chapter
   * @param {string} page The chapter's HTML.
   */
  constructor(computer, chapter, page) {
    this.#chapter = chapter;
    this.#page = page;
    this.#line = new Line(serialPort(computer.emulator, () => {}), [], (message) => this.#receive(message));
  }

  /** @param {{ do: string }} message */
  async request(message) {
    const id = ++this.#lastId;
    this.#send({ ...message, id });
    await this.#until(`a reply to ${message.do}`, () => this.#replies.has(id));

    const { value, error, ask } = this.#replies.get(id);
    if (error || ask) throw new Error(`${message.do} failed: ${error ?? ask.text}`);
    return value;
  }

  async startLab() {
    this.#sync.isBusy = false;
    this.#send({ do: "look", chapter: this.#chapter });
    await this.request({ do: "open", chapter: this.#chapter });
    await this.#until("the lab", () => this.#board.lab?.state === "on" && this.#board.progress);

    this.#send({ do: "terminal", name: this.#board.lab.nodes[0], rows: ROWS, columns: COLUMNS });
    await this.#until("a prompt", () => this.#hasPrompt);
  }

  /** @returns {Step[]} */
  requiredSteps() {
    const sections = this.#page.matchAll(/<section class="lab-step([^"]*)" id="step-([^"]+)"(.*?)<\/section>/gs);
    const steps = [...sections].map(([, classes, id, body]) => {
      const tags = classes.includes("lab-exercise") ? [] : (body.match(/<div class="lab-cmd[^>]*>/g) ?? []);
      return { id, commands: tags.map((tag) => ({ node: /data-node="([^"]*)"/.exec(tag)?.[1], isEdit: tag.includes("data-edit") })) };
    });
    return steps.filter(({ id }) => !this.#board.progress.optional[id]);
  }

  /** @param {Step} step */
  async finish({ id, commands }) {
    const address = { chapter: this.#chapter, step: id };
    this.#send({ do: "look", ...address });
    if (!commands.length) {
      await this.request({ do: "solve", ...address });
    }
    for (const [command, { node, isEdit }] of commands.entries()) {
      await this.#run({ ...address, command, terminal: isEdit || node === "lab" ? undefined : [ROWS, COLUMNS] });
    }
    await this.#until(`step ${id}`, () => /done|skipped/.test(this.#board.progress.steps[id]) && this.#board.lab.state === "on");
  }

  /** Repeats a command that fails, because the swarm may need a moment. */
  async #run(address) {
    const entry = `run:${address.chapter}/${address.step}/${address.command}`;
    for (let waited = 0; waited < TIMEOUT_MS / 10; waited += RETRY_MS) {
      await this.request({ do: "run", ...address });
      await this.#until(entry, () => this.#board[entry]?.runs === false);
      if (this.#board[entry].expected) return;
      await sleep(RETRY_MS);
    }
    throw new Error(`${entry} keeps failing: ${this.#board[entry].text}`);
  }

  async #until(what, condition) {
    for (let waited = 0; !condition(); waited += POLL_MS) {
      if (waited > TIMEOUT_MS) throw new Error(`timed out waiting for ${what}: ${JSON.stringify(this.#board)}`);
      await sleep(POLL_MS);
    }
  }

  #send(message) {
    this.#line.send(JSON.stringify(message));
  }

  /** @param {string | ArrayBuffer} message */
  #receive(message) {
    this.bytes += Buffer.byteLength(message);
    if (typeof message !== "string") {
      const frame = Buffer.from(message);
      const output = frame.subarray(OUTPUT_HEADER_BYTES);
      this.#hasPrompt ||= output.includes("$");
      this.#send({ do: "seen", terminal: frame.readUInt32LE(0), at: Number(frame.readBigUInt64LE(5)) + output.length });
      this.#touch();
      return;
    }

    const { reply, ...changes } = JSON.parse(message);
    Object.assign(this.#board, changes);
    if (reply) this.#replies.set(reply.id, reply);
    if (Object.keys(changes).some((name) => name !== "picture:plots")) this.#touch();
  }

  #touch() {
    const sync = this.#sync;
    clearTimeout(sync.quietTimer);
    sync.quietTimer = setTimeout(() => this.#syncWork(), QUIET_MS);
    sync.saveTimer ||= setTimeout(() => {
      sync.saveTimer = 0;
      this.#syncWork();
    }, SAVE_DELAY_MS);
  }

  async #syncWork() {
    const sync = this.#sync;
    if (sync.isBusy) return;
    sync.isBusy = true;
    sync.known = (await this.request({ do: "sync-work", known: sync.known })).revision;
    sync.isBusy = false;
  }
}
