// Messages on the machine's serial line, which carries a WebSocket's frames (RFC 6455, section 5.2).
//
// The machine may have been saved in the middle of a frame, in either direction. So a page first sends what the previous
// page left unsent, then asks for a new session, and ignores all output until that begins.

/**
 * @typedef {object} Port
 * @property {(listener: (byte: number) => void) => void} listen
 * @property {(bytes: Uint8Array) => void} write
 * @property {() => boolean} isReady Whether the machine can take more input.
 * @property {() => Uint8Array} unread The input that it hasn't taken yet.
 * @property {() => void} wake
 */

const TEXT = 1;
const BINARY = 2;
const FINAL = 0x80;
const MASKED = 0x80;
const LENGTH_16 = 126;
const LENGTH_64 = 127;
const MASK_BYTES = 4;
const CHUNK_BYTES = 8192;
const POLL_MS = 4;
/** The bit of the modem control register with which Linux asks for more input. */
const REQUEST_TO_SEND = 2;

/**
 * @param {any} v86
 * @param {Port["wake"]} wake
 * @returns {Port} The second serial port. The first is the console.
 */
export function serialPort(v86, wake) {
  const uart = v86.v86.cpu.devices.uart1;
  v86.serial_set_clear_to_send(1, true);
  return {
    listen: (listener) => v86.add_listener("serial1-output-byte", listener),
    write: (bytes) => v86.serial_send_bytes(1, bytes),
    isReady: () => !uart.input.length && Boolean(uart.modem_control & REQUEST_TO_SEND),
    unread: () => Uint8Array.from(uart.input),
    wake,
  };
}

export class Line {
  #port;
  #queue;
  #timer = 0;

  /**
   * @param {Port} port
   * @param {Uint8Array[]} unsent
   * @param {(message: string | ArrayBuffer) => void} onMessage
   */
  constructor(port, unsent, onMessage) {
    this.#port = port;
    this.#queue = [...unsent];

    const [nonce] = crypto.getRandomValues(new Uint32Array(1));
    const reader = readSession(JSON.stringify({ attached: nonce }), (message) => {
      port.wake();
      // Outside of the emulator's turn, where the machine is in the middle of an instruction.
      queueMicrotask(() => onMessage(message));
    });
    reader.next();
    port.listen((byte) => reader.next(byte));
    this.send(JSON.stringify({ do: "attach", nonce }));
  }

  /** @param {string | Uint8Array} message */
  send(message) {
    const frame = typeof message === "string" ? encode(TEXT, new TextEncoder().encode(message)) : encode(BINARY, message);
    for (let start = 0; start < frame.length; start += CHUNK_BYTES) {
      this.#queue.push(frame.slice(start, start + CHUNK_BYTES));
    }
    this.#flush();
  }

  /** @returns {Uint8Array[]} What has to be saved with the machine. */
  unsent() {
    return [this.#port.unread(), ...this.#queue];
  }

  close() {
    clearTimeout(this.#timer);
  }

  #flush() {
    clearTimeout(this.#timer);
    this.#port.wake();

    const chunk = this.#port.isReady() && this.#queue.shift();
    if (chunk) {
      this.#port.write(chunk);
    }
    if (this.#queue.length) {
      this.#timer = Number(setTimeout(() => this.#flush(), POLL_MS));
    }
  }
}

/**
 * @param {number} opcode
 * @param {Uint8Array} payload
 * @returns {Uint8Array} A client's frame, whose mask of zeros changes nothing.
 */
function encode(opcode, payload) {
  const size = payload.length;
  let length = [LENGTH_64, 0, 0, 0, 0, size >> 24, size >> 16, size >> 8, size];
  if (size < 1 << 16) {
    length = size < LENGTH_16 ? [size] : [LENGTH_16, size >> 8, size];
  }

  const frame = new Uint8Array(1 + length.length + MASK_BYTES + size);
  frame.set([FINAL | opcode, ...length]);
  frame[1] |= MASKED;
  frame.set(payload, frame.length - size);
  return frame;
}

/**
 * Takes the machine's output one byte at a time.
 * @param {string} marker What precedes the session's first frame.
 * @param {(message: string | ArrayBuffer) => void} onMessage
 * @returns {Generator<undefined, never, number>}
 */
function* readSession(marker, onMessage) {
  let recent = "";
  while (recent !== marker) {
    recent = (recent + String.fromCharCode(yield)).slice(-marker.length);
  }

  for (;;) {
    const opcode = (yield) & 0x0f;
    const short = yield;
    const lengthBytes = { [LENGTH_16]: 2, [LENGTH_64]: 8 }[short];
    const size = lengthBytes ? (yield* readBytes(lengthBytes)).reduce((sum, byte) => sum * 256 + byte, 0) : short;

    const payload = yield* readBytes(size);
    onMessage(opcode === TEXT ? new TextDecoder().decode(payload) : payload.buffer);
  }
}

/**
 * @param {number} count
 * @returns {Generator<undefined, Uint8Array<ArrayBuffer>, number>}
 */
function* readBytes(count) {
  const bytes = new Uint8Array(count);
  for (let index = 0; index < count; index++) {
    bytes[index] = yield;
  }
  return bytes;
}
