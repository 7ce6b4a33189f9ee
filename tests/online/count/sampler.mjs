// Samples the machine's process and call stack from outside, about every 100,000 instructions. The kernel and swarmlab both
// have frame pointers. What runs between the last sample and a halt can't be attributed, and appears as "before a halt".

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { basename } from "node:path";

/** @typedef {{ phase: string, process: string, user: string[], kernel: string[], weight: number }} Sample Innermost frames first. */

/** Offsets in Linux 6.1 with book/online/kernel.config. `pahole` prints them for a kernel with debug information. */
const TASK = { stack: 0x10, mm: 0x1a4, comm: 0x314, nsproxy: 0x33c };
const MM = { endCode: 0x80, startBrk: 0x8c, startStack: 0x94, argStart: 0x98, argEnd: 0x9c };
const NSPROXY_UTS = 4;
const UTS_NODENAME = 65;
/** Where a kernel stack holds the registers of user space. */
const SAVED = { ebp: 8136, eip: 8164 };
const KERNEL_BASE = 0xc0000000;
const EBP = 5;
const PAGE_PRESENT = 1;
const MAX_FRAMES = 100;
const MAX_TEXT = 200;

export class Sampler {
  /** @type {Sample[]} */
  samples = [];
  /** @type {Map<string, string>} The name of each program that was executed, by its randomized addresses. */
  programs = new Map();
  #phase = "";
  #cpu;
  #kernel;
  #program;
  #currentTask;

  /**
   * @param {import("./computer.mjs").Computer} computer
   * @param {{ program: string, kernel: string }} files
   */
  constructor(computer, { program, kernel }) {
    const { cpu } = computer;
    this.#cpu = cpu;
    this.#kernel = parseSymbols(readFileSync(kernel, "utf8"));
    this.#program = parseSymbols(execFileSync("nm", ["-nC", program], { encoding: "utf8", maxBuffer: Infinity }));

    const addressOf = (wanted) => this.#kernel.find(({ name }) => name === wanted).address;
    this.#currentTask = addressOf("current_task");
    if (this.#strings(addressOf("init_task") + TASK.comm)[0] !== "swapper") {
      throw new Error(`${kernel} is another kernel's map, or the offsets in sampler.mjs are out of date`);
    }

    const runTimers = cpu.run_hardware_timers.bind(cpu);
    let counted = computer.instructions();
    cpu.run_hardware_timers = (...args) => {
      const weight = computer.instructions() - counted;
      counted += weight;
      if (weight) this.samples.push({ phase: this.#phase, weight, ...this.#sample() });
      return runTimers(...args);
    };
  }

  /** @param {string} phase */
  begin(phase) {
    this.#phase = phase;
  }

  #sample() {
    if (this.#cpu.in_hlt[0]) return { process: "before a halt", user: ["(unknown)"], kernel: [] };

    const task = this.#word(this.#currentTask);
    const mm = this.#word(task + TASK.mm);
    const registers = [this.#cpu.instruction_pointer[0] >>> 0, this.#cpu.reg32[EBP] >>> 0];
    const isInKernel = registers[0] >= KERNEL_BASE;
    const kernel = isInKernel ? this.#unwind(this.#kernel, ...registers) : [];
    if (!mm) return { process: "kernel threads and exits", user: [], kernel };

    // BusyBox and Bash are far smaller than swarmlab, and have no symbols.
    const isSwarmlab = this.#word(mm + MM.endCode) > this.#program[this.#program.length >> 1].address;
    const stack = this.#word(task + TASK.stack);
    const inUserSpace = isInKernel ? [this.#word(stack + SAVED.eip), this.#word(stack + SAVED.ebp)] : registers;
    const user = isSwarmlab ? this.#unwind(this.#program, ...inUserSpace) : ["(Bash or BusyBox)"];
    return { process: this.#processName(task, mm), user, kernel };
  }

  #processName(task, mm) {
    const key = [MM.startBrk, MM.startStack].map((field) => this.#word(mm + field)).join();
    if (this.programs.has(key)) return this.programs.get(key);

    const start = this.#word(mm + MM.argStart);
    const [path, mode = ""] = this.#strings(start, this.#word(mm + MM.argEnd) - start);
    if (!path) return "in execve";

    let name = /^(swarmlab|exe|bin|node-.*)$/.test(basename(path)) ? `swarmlab ${mode}` : basename(path);
    if (mode === "node-daemon") {
      const uts = this.#word(this.#word(task + TASK.nsproxy) + NSPROXY_UTS);
      name += ` (${this.#strings(uts + UTS_NODENAME)[0].replace(/\d+$/, "")})`;
    }
    this.programs.set(key, name);
    return name;
  }

  #unwind(symbols, eip, ebp) {
    const frames = [lookUp(symbols, eip) ?? "(vDSO)"];
    for (let frame = ebp; frames.length < MAX_FRAMES; frame = this.#word(frame)) {
      const caller = lookUp(symbols, this.#word(frame + 4) - 1);
      if (!caller) break;
      frames.push(caller);
    }
    return frames;
  }

  #strings(address, length = MAX_TEXT) {
    const bytes = Array.from({ length: Math.min(length, MAX_TEXT) }, (_, index) => this.#word(address + index) & 0xff);
    return String.fromCharCode(...bytes).split("\0");
  }

  /** Reads 0 from an unmapped address. The emulator's own translation would raise a page fault. */
  #word(address) {
    const read = (physical) => (physical + 4 <= this.#cpu.memory_size[0] ? this.#cpu.read32s(physical) >>> 0 : 0);
    if (address >= KERNEL_BASE) return read(address - KERNEL_BASE);

    const table = read((this.#cpu.cr[3] & ~0xfff) + (address >>> 22) * 4);
    const page = table & PAGE_PRESENT ? read((table & ~0xfff) + ((address >>> 12) & 0x3ff) * 4) : 0;
    return page & PAGE_PRESENT ? read((page & ~0xfff) + (address & 0xfff)) : 0;
  }
}

/** @param {string} text The output of `nm -n`. */
function parseSymbols(text) {
  const lines = [...text.matchAll(/^([0-9a-f]{8}) (\w) (.*)$/gm)];
  return lines.map(([, address, type, name]) => ({ address: parseInt(address, 16), isCode: /[tw]/i.test(type), name }));
}

/** @returns {string | undefined} The function that contains an address. */
function lookUp(symbols, address) {
  let low = -1;
  let high = symbols.length;
  while (high - low > 1) {
    const middle = (low + high) >> 1;
    if (symbols[middle].address <= address) low = middle;
    else high = middle;
  }
  return symbols[low]?.isCode ? symbols[low].name : undefined;
}
