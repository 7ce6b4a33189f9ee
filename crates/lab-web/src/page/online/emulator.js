// Runs v86, and saves and restores it without copying all of its memory. This file, compiler.js, line.js and
// turns.js use its internals, at the version in book/online/make.

import { clock, giveTurns } from "../turns.js";
import { tuneCompiler } from "./compiler.js";
import { download, forget } from "./edition.js";
import { serialPort } from "./line.js";
import { MemoryLog, PAGE_BYTES } from "./memory.js";

/** @import { Manifest } from "./edition.js" */
/** @typedef {{ devices: ArrayBuffer, segments: [number, import("./memory.js").Segment][] }} Snapshot */

/** v86 restores these registers to copies that the CPU doesn't use. */
const DETACHED_REGISTERS = ["last_result", "fpu_status_word", "mxcsr"];
/** The flag of a Zstandard frame whose header has no window size before the content's size (RFC 8878, section 3.1.1.1). */
const SINGLE_SEGMENT = 0x20;
const ELSEWHERE = "Try another browser, or run the lab on your own machine: see “Installing swarmlab”.";

/**
 * Returns a paused machine.
 * @param {Manifest} manifest
 * @param {Promise<Snapshot | null>} snapshot
 * @param {(text: string) => void} onProgress
 * @returns {Promise<Emulator>}
 */
export async function loadEmulator(manifest, snapshot, onProgress) {
  if (typeof WebAssembly !== "object") {
    throw new Error(`this browser doesn't support WebAssembly, or has it disabled. ${ELSEWHERE}`);
  }

  const parts = [manifest.script, manifest.wasm, manifest.hash, manifest.image];
  const total = Math.round(manifest.image.bytes / 1e6);
  const report = (/** @type {number} */ bytes) => onProgress(`Downloading the lab (only once): ${Math.round(bytes / 1e6)} of ${total} MB`);
  const [script, wasm, hash, image] = await Promise.all(parts.map((part) => (
    download(`machine/${part.file}`, { bytes: part.bytes, onProgress: part === manifest.image ? report : undefined })
  )));

  try {
    const program = await new Response(new Blob([wasm]).stream().pipeThrough(new DecompressionStream("gzip"))).arrayBuffer();
    const v86 = await createV86(manifest, script, await WebAssembly.compile(program));
    const { instance } = await WebAssembly.instantiate(hash, { emulator: { memory: v86.v86.cpu.wasm_memory } });
    const hashAt = /** @type {(address: number) => number} */ (instance.exports.hashPage);
    restoreImage(v86.v86, await decompress(v86, program, image));

    // Restoring and hashing each go through the whole memory, so the page handles its input in between.
    await new Promise((resolve) => window.setTimeout(resolve));
    return new Emulator(v86, hashAt, await snapshot);
  } catch (cause) {
    await Promise.all(parts.map(({ file }) => forget(`machine/${file}`)));
    throw new Error(`the download is damaged, or there isn't enough memory. Close other tabs and try again. (${cause})`, { cause });
  }
}

/**
 * @param {Manifest} manifest
 * @param {ArrayBuffer} script
 * @param {WebAssembly.Module} program
 * @returns {Promise<any>}
 */
async function createV86({ memory, video }, script, program) {
  // v86 takes its clock when its script is loaded.
  performance.now = clock();
  const address = URL.createObjectURL(new Blob([script], { type: "text/javascript" }));
  const { V86 } = await import(address).finally(() => Reflect.deleteProperty(performance, "now"));

  const v86 = new V86({
    wasm_fn: async (/** @type {WebAssembly.Imports} */ imports) => (await WebAssembly.instantiate(program, imports)).exports,
    memory_size: memory,
    vga_memory_size: video,
    uart1: true,
    disable_speaker: true,
    disable_keyboard: true,
    disable_mouse: true,
  });

  // It reports a failure only as an unhandled rejection.
  return new Promise((resolve, reject) => {
    window.addEventListener("unhandledrejection", (event) => reject(event.reason), { once: true });
    v86.add_listener("emulator-loaded", () => resolve(v86));
  });
}

/**
 * Decompresses the image in v86's worker, because that would freeze the page.
 * @param {any} v86
 * @param {ArrayBuffer} program
 * @param {ArrayBuffer} image
 * @returns {Promise<ArrayBuffer>}
 */
function decompress(v86, program, image) {
  const header = new DataView(image);
  const size = header.getUint32(header.getUint8(4) & SINGLE_SEGMENT ? 5 : 6, true);

  v86.wasm_source = program;
  return new Promise((resolve, reject) => {
    v86.zstd_decompress_worker(size, new Uint8Array(image)).then(resolve, reject);
    v86.zstd_worker.onerror = (/** @type {ErrorEvent} */ event) => {
      event.preventDefault();
      reject(new Error(event.message));
    };
  }).finally(() => v86.zstd_worker?.terminate());
}

/**
 * Loads the image. From then on, v86 saves and restores only the CPU and the devices that the machine uses.
 * @param {any} machine
 * @param {ArrayBuffer} image
 */
function restoreImage(machine, image) {
  const { cpu } = machine;
  const empty = new Uint8Array(0);

  // New memory is already zero, and costs the browser nothing until it's written.
  cpu.zero_memory = () => {};
  restoreState(machine, image);

  cpu.pack_memory = () => ({ packed_memory: empty, bitmap: { get_buffer: () => empty.buffer } });
  cpu.unpack_memory = () => {};
  for (const device of [cpu.devices.vga, cpu.devices.sb16, cpu.devices.ide.primary]) {
    Object.assign(device ?? {}, { get_state: () => [], set_state: () => {} });
  }
}

/**
 * @param {any} machine
 * @param {ArrayBuffer} state
 */
function restoreState(machine, state) {
  const { cpu } = machine;
  const registers = DETACHED_REGISTERS.map((name) => [name, cpu[name]]);

  // v86 restores the time stamp counter correctly only if its offset is zero, which setting it to itself achieves.
  // Otherwise time would go backwards, and Linux's timers would stall until it had caught up.
  cpu.store_current_tsc();
  cpu.set_tsc(cpu.current_tsc[0], cpu.current_tsc[1]);
  machine.restore_state(state);

  for (const [name, register] of registers) {
    register[0] = cpu[name][0];
    cpu[name] = register;
  }
}

export class Emulator {
  #v86;
  #cpu;
  /** @type {(() => void) | undefined} Keeps the machine from dozing. */
  #stir;

  /**
   * @param {any} v86
   * @param {(address: number) => number} hashAt
   * @param {Snapshot | null} snapshot
   */
  constructor(v86, hashAt, snapshot) {
    this.#v86 = v86;
    this.#cpu = v86.v86.cpu;

    const { byteOffset, length } = this.#cpu.mem8;
    const view = () => new Uint8Array(this.#cpu.wasm_memory.buffer, byteOffset, length);
    this.memory = new MemoryLog(view, (page) => hashAt(byteOffset + page * PAGE_BYTES), snapshot?.segments ?? []);
    if (snapshot) {
      restoreState(v86.v86, snapshot.devices);
    }

    tuneCompiler(this.#cpu);
  }

  run() {
    this.#v86.run();
    this.#stir ??= giveTurns(this.#v86.v86);
  }

  pause() {
    this.#v86.stop();
  }

  destroy() {
    this.#v86.destroy();
  }

  /** Sets the date of a new machine, which is that of its build. Later, a jump could expire a swarm's certificates. */
  setDate() {
    this.#v86.serial0_send(`date -s @${Math.round(Date.now() / 1000)}\n`);
  }

  /** @returns {ArrayBuffer} Everything but the memory. */
  devices() {
    return this.#v86.v86.save_state();
  }

  /** @returns {import("./line.js").Port} */
  port() {
    return serialPort(this.#v86, () => this.#stir?.());
  }
}
