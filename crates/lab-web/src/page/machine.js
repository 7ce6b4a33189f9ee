// A machine in the page: the way to the lab of a book on the web. An emulator of a PC takes up the state that book/online saved for
// this chapter, with the nodes running; `swarmlab serve --line` is at the other end of its second serial line. What is said
// there is what a WebSocket carries (RFC 6455, section 5.2), so that the program speaks to this page as to any other.

import { clock, giveTurns } from "./turns.js";

// Nothing runs before somebody asks for it.
export const isThere = false;

const SHELF = "swarmlab-machine"; // the browser's own copies
const LINE = 1; // the second serial line
const PIECE = 1024; // bytes at once: the line's buffer has room for 4096
const PAUSE = 4; // milliseconds for the machine to read them
const PAGES_AT_ONCE = [1, 1]; // a setting of the emulator's compiler, and its value
const TEXT = 1;
const BINARY = 2;
const CLOSE = 8;
// pages without a lab of their own offer the first
const chapter = (/(chapter-\d+)(\.html)?$/.exec(location.pathname) || [])[1] || "chapter-1";
const beside = (name) => new URL(name, import.meta.url);

const ELSEWHERE = "Try another browser, or run the lab on your own machine: see “Installing swarmlab”.";
const BROKEN_OFF = "the connection was lost. Try again.";

export function reach() {
  return new Machine();
}

// The emulator takes its clock when its script is loaded.
async function emulator(script) {
  performance.now = clock();
  try {
    return (await import(script)).V86;
  } finally {
    delete performance.now;
  }
}

// A file of the machine, or the reason why there is none.
async function get(address, options) {
  const answer = await fetch(address, options).catch(() => { throw new Error(BROKEN_OFF); });
  if (!answer.ok) {
    throw new Error(`${address.pathname} couldn't be loaded: ${answer.status} ${answer.statusText}. Reload the page.`);
  }
  return answer;
}

// Has what a WebSocket has, and tells how far it is.
class Machine {
  constructor() {
    this.readyState = WebSocket.CONNECTING;
    this.emulator = null;
    this.queue = [];
    this.frames = new Frames((opcode, bytes) => this.hear(opcode, bytes));
    this.rest = () => this.emulator && (document.hidden ? this.emulator.stop() : this.emulator.run());
    this.fail = (error) => {
      this.onerror({ reason: `The lab could not be started in this page: ${error.message}` });
      this.close();
    };
    // What fails inside the emulator is told in no other way.
    this.stumble = ({ reason }) => {
      const isFull = reason instanceof RangeError || reason instanceof WebAssembly.RuntimeError;
      const why = isFull ? "there isn't enough memory. Close other tabs and try again" : "the download is corrupt. Try again to download a fresh copy";
      this.fail(new Error(`${why}. (${reason.message})`));
      this.shelf().then((shelf) => shelf && caches.delete(SHELF));
    };
    // whoever made this sets its listeners first
    Promise.resolve().then(() => this.begin()).catch(this.fail);
  }

  async begin() {
    if (typeof WebAssembly !== "object") {
      throw new Error(`this browser doesn't support WebAssembly, or has it disabled. ${ELSEWHERE}`);
    }
    this.onprogress("loading the lab …");
    const list = await (await get(beside("machine.json"), { cache: "no-cache" })).json();
    const state = list.chapters[chapter];
    if (!state) {
      const there = Object.keys(list.chapters).join(", ");
      throw new Error(`this copy of the book has no machine for this chapter. To run it on your own machine, see “Installing swarmlab”. Available in the browser: ${there}.`);
    }
    const script = emulator(beside(list.script)).catch(() => { throw new Error(`the emulator does not run in this browser. ${ELSEWHERE}`); });
    const wasm = get(beside(list.wasm)).then((answer) => answer.arrayBuffer()).then((bytes) => WebAssembly.compile(bytes));
    const [V86, program, saved] = await Promise.all([script, wasm, this.load(state)]);
    if (this.readyState !== WebSocket.CONNECTING) {
      return;
    }
    window.addEventListener("unhandledrejection", this.stumble);
    this.onprogress("starting the lab …");
    this.emulator = new V86({
      wasm_fn: async (imports) => {
        const { exports } = await WebAssembly.instantiate(program, imports);
        // Whatever is done in a lab is done for the first time. Small pieces of it are compiled sooner: a fifth less to wait for.
        exports.set_jit_config(...PAGES_AT_ONCE);
        return exports;
      },
      memory_size: list.memory,
      vga_memory_size: list.video,
      initial_state: { buffer: saved },
      uart1: true,
      disable_speaker: true,
      disable_keyboard: true,
      disable_mouse: true,
      autostart: true,
    });
    this.emulator.add_listener(`serial${LINE}-output-byte`, (byte) => this.frames.take(byte));
    this.emulator.add_listener("emulator-started", () => {
      if (this.readyState === WebSocket.CONNECTING) {
        window.removeEventListener("unhandledrejection", this.stumble);
        this.stir = giveTurns(this.emulator.v86);
        this.readyState = WebSocket.OPEN;
        this.onprogress(null);
        this.onopen();
      }
    });
    // a page that nobody sees costs nothing
    document.addEventListener("visibilitychange", this.rest);
  }

  // A chapter's state: from the browser's shelf, or else from the web, and then it stays there.
  async load({ file, bytes }) {
    const address = beside(file);
    const shelf = await this.shelf();
    const known = shelf && await shelf.match(address);
    if (known) {
      return known.arrayBuffer();
    }
    const answer = await get(address);
    const saved = new Uint8Array(bytes);
    const size = Math.round(bytes / 1e6);
    const reader = answer.body.getReader();
    let at = 0;
    const read = () => reader.read().catch(() => { throw new Error(BROKEN_OFF); });
    for (let piece = await read(); !piece.done; piece = await read()) {
      if (at + piece.value.length > bytes) {
        break;
      }
      saved.set(piece.value, at);
      at += piece.value.length;
      this.onprogress(`downloading the lab (first time only): ${Math.round(at / 1e6)} of ${size} MB`);
    }
    if (at !== bytes) {
      throw new Error(BROKEN_OFF);
    }
    if (shelf) {
      // an older state of this chapter makes room
      const old = (await shelf.keys()).filter((one) => new URL(one.url).pathname.replace(/-[^-]*$/, "") === address.pathname.replace(/-[^-]*$/, ""));
      await Promise.all(old.map((one) => shelf.delete(one)));
      await shelf.put(address, new Response(saved)).catch(() => {}); // no room: then it is loaded again next time
    }
    return saved.buffer;
  }

  // Private windows, and pages without https, have none.
  async shelf() {
    return typeof caches === "object" ? caches.open(SHELF).catch(() => null) : null;
  }

  hear(opcode, bytes) {
    this.stir();
    if (opcode === CLOSE) {
      this.close();
    } else {
      this.onmessage({ data: opcode === TEXT ? new TextDecoder().decode(bytes) : bytes.buffer });
    }
  }

  send(data) {
    this.stir();
    const isText = typeof data === "string";
    this.queue.push(...pieces(frame(isText ? TEXT : BINARY, isText ? new TextEncoder().encode(data) : data)));
    if (!this.sends) {
      this.sends = true;
      this.push();
    }
  }

  push() {
    const piece = this.queue.shift();
    if (piece && this.emulator) {
      this.emulator.serial_send_bytes(LINE, piece);
      window.setTimeout(() => this.push(), PAUSE);
    } else {
      this.sends = false;
    }
  }

  close() {
    if (this.readyState === WebSocket.CLOSED) {
      return;
    }
    this.readyState = WebSocket.CLOSED;
    document.removeEventListener("visibilitychange", this.rest);
    window.removeEventListener("unhandledrejection", this.stumble);
    if (this.emulator) {
      this.emulator.destroy();
      this.emulator = null;
    }
    this.onclose();
  }
}

function pieces(bytes) {
  const all = [];
  for (let at = 0; at < bytes.length; at += PIECE) {
    all.push(bytes.subarray(at, at + PIECE));
  }
  return all;
}

// A client's frame: its mask is all zeros, which changes nothing.
function frame(opcode, bytes) {
  const size = bytes.length;
  const length = size < 126 ? [size] : size < 65536 ? [126, size >> 8, size & 255] : [127, 0, 0, 0, 0, size >>> 24, (size >> 16) & 255, (size >> 8) & 255, size & 255];
  length[0] |= 128;
  const whole = new Uint8Array(1 + length.length + 4 + size);
  whole[0] = 128 | opcode;
  whole.set(length, 1);
  whole.set(bytes, whole.length - size);
  return whole;
}

// Puts a server's frames together from single bytes, and hands each on.
class Frames {
  constructor(hear) {
    this.hear = hear;
    this.begin();
  }

  begin() {
    this.head = [];
    this.bytes = null;
    this.at = 0;
  }

  take(byte) {
    if (!this.bytes) {
      this.head.push(byte);
      const size = this.size();
      if (size === null) {
        return;
      }
      this.bytes = new Uint8Array(size);
    } else {
      this.bytes[this.at] = byte;
      this.at += 1;
    }
    if (this.at === this.bytes.length) {
      const { head, bytes } = this;
      this.begin();
      this.hear(head[0] & 15, bytes);
    }
  }

  // How many bytes follow the head, once it is whole.
  size() {
    const [, short] = this.head;
    const more = { 126: 2, 127: 8 }[short] || 0;
    if (this.head.length < 2 + more) {
      return null;
    }
    return more ? this.head.slice(2).reduce((sum, byte) => sum * 256 + byte, 0) : short;
  }
}
