// The emulator with a clock that follows its instructions and skips idle time, so the host's speed doesn't affect a count.

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { setImmediate } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { gunzipSync } from "node:zlib";
import { tuneCompiler } from "../../../crates/lab-web/src/page/online/compiler.js";

/** The speed that turns.js maintains on a slow computer, by slowing the machine's clock. */
export const INSTRUCTIONS_PER_MS = 120_000;
/** A timer that is due within a tick of the timer chip fires only if the clock advances. */
const MIN_SKIP_MS = 0.01;

export class Computer {
  emulator;
  cpu;
  #instructions = 0;
  #counter = 0;
  #skipped = 0;
  /** @type {Map<number, { due: number, callback: () => void }>} */
  #timers = new Map();
  #lastTimer = 0;

  /**
   * Returns a paused machine. From then on, `setTimeout` follows its clock.
   * @param {string} site
   * @param {import("../../../crates/lab-web/src/page/online/edition.js").Manifest} manifest
   */
  static async load(site, manifest) {
    const computer = new Computer();
    const path = (part) => resolve(site, "machine", manifest[part].file);
    performance.now = () => computer.now();
    const { V86 } = await import(pathToFileURL(path("script")));
    delete performance.now;

    const emulator = new V86({
      wasm_fn: async (imports) => (await WebAssembly.instantiate(gunzipSync(readFileSync(path("wasm"))), imports)).instance.exports,
      memory_size: manifest.memory,
      vga_memory_size: manifest.video,
      initial_state: { buffer: Uint8Array.from(readFileSync(path("image"))).buffer },
      uart1: true,
      disable_speaker: true,
    });
    await new Promise((loaded) => emulator.add_listener("emulator-loaded", loaded));
    computer.#attach(emulator);
    return computer;
  }

  /** @returns {number} */
  instructions() {
    const counter = this.cpu?.instruction_counter[0] ?? 0;
    // The emulator's counter has 32 bits.
    this.#instructions += (counter - this.#counter) >>> 0;
    this.#counter = counter;
    return this.#instructions;
  }

  /** @returns {number} Milliseconds. */
  now() {
    return this.instructions() / INSTRUCTIONS_PER_MS + this.#skipped;
  }

  async run() {
    for (;;) {
      const wait = this.cpu.main_loop();
      if (this.cpu.in_hlt[0]) {
        const timers = [...this.#timers.values()].map(({ due }) => due - this.now());
        this.#skipped += Math.max(MIN_SKIP_MS, Math.min(wait, ...timers));
      }

      for (const [id, { due, callback }] of this.#timers) {
        if (due <= this.now()) {
          this.#timers.delete(id);
          callback();
        }
      }
      await setImmediate();
    }
  }

  #attach(emulator) {
    this.emulator = emulator;
    this.cpu = emulator.v86.cpu;
    this.#counter = this.cpu.instruction_counter[0];
    tuneCompiler(this.cpu);

    // Interrupts arrive between pieces of compiled code, so compiling mustn't race with the machine.
    WebAssembly.instantiate = async (bytes, imports) => ({ instance: new WebAssembly.Instance(new WebAssembly.Module(bytes), imports) });
    globalThis.clearTimeout = (id) => this.#timers.delete(id);
    globalThis.setTimeout = (callback, delay) => {
      this.#timers.set(++this.#lastTimer, { due: this.now() + delay, callback });
      return this.#lastTimer;
    };
  }
}
