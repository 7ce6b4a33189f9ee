// The connection to the lab, with the protocol of message.rs. It's a WebSocket, or the online book's machine, which
// starts at the first request unless it's resumed.

import { Machine } from "./online/machine.js";
import { IS_HOSTED, IS_ONLINE } from "./site.js";
import { ask, state, update } from "./state.js";

/**
 * @typedef {{ do: string } & Record<string, unknown>} Message
 * @typedef {{ value?: any, error?: string, ask?: { text: string, action: string, flag: string } }} Reply
 * @typedef {{ terminal: number, offset: number, isReplay: boolean, bytes: Uint8Array }} Output
 * @typedef {{ connected: () => void, printed: (output: Output) => void, staysOpen?: boolean }} Listeners
 */

/** A hidden page disconnects after this time, so that the server stops polling the lab for it. */
const HIDDEN_TIMEOUT_MS = 20000;
const MIN_BACKOFF_MS = 250;
const MAX_BACKOFF_MS = 2000;
const OUTPUT_HEADER_BYTES = 13;
export const NOT_CONNECTED = IS_HOSTED
  ? "Reconnecting to your teacher's machine. Your saved work is safe."
  : "swarmlab serve isn't responding. Check that it's still running.";

/** @type {WebSocket | Machine | null} */
let socket = null;
/** @type {Listeners} */
let listeners;
/** @type {Map<number, { message: Message, resolve: (reply: Reply) => void }>} */
const pending = new Map();
let lastId = 0;
let backoff = MIN_BACKOFF_MS;
let hiddenTimer = 0;

/**
 * Connects to `swarmlab serve`, and again whenever the connection is lost.
 * @param {Listeners} given
 */
export function connect(given) {
  listeners = given;
  if (IS_ONLINE) {
    return;
  }

  open();
  document.addEventListener("visibilitychange", () => {
    window.clearTimeout(hiddenTimer);
    if (document.hidden && !given.staysOpen) {
      hiddenTimer = window.setTimeout(() => pending.size || socket?.close(), HIDDEN_TIMEOUT_MS);
    } else {
      open();
    }
  });
}

/** @returns {Machine | null} The online book's machine, if it's starting or running in this page. */
export function machine() {
  return socket instanceof Machine ? socket : null;
}

/**
 * Sends a message that needs no reply, if there is a connection.
 * @param {object} message
 */
export function send(message) {
  if (socket?.readyState === WebSocket.OPEN) {
    socket.send(JSON.stringify(message));
  }
}

/**
 * @param {number} terminal
 * @param {Uint8Array} keys
 */
export function sendKeys(terminal, keys) {
  const frame = new Uint8Array(4 + keys.length);
  new DataView(frame.buffer).setUint32(0, terminal, true);
  frame.set(keys, 4);
  if (socket?.readyState === WebSocket.OPEN) {
    socket.send(frame);
  }
}

/**
 * Sends a request, and passes the server's questions on to the reader.
 * @param {Message} message
 * @returns {Promise<Reply>} Empty if the reader cancelled.
 */
export async function request(message) {
  /** @type {Reply} */
  const reply = await new Promise((resolve) => {
    const id = ++lastId;
    pending.set(id, { message, resolve });
    send({ ...message, id });
    open();
  });
  if (!reply.ask) {
    return reply;
  }

  const agreed = await ask(reply.ask.text, reply.ask.action);
  return agreed ? request({ ...message, [reply.ask.flag]: true }) : {};
}

/**
 * Like `request`, but shows an error to the reader.
 * @param {Message} message
 * @returns {Promise<any>} The result, or undefined if the request failed or was cancelled.
 */
export async function perform(message) {
  update({ error: null, notice: null });
  const { value, error } = await request(message);
  if (error) {
    update({ error });
  }
  return value;
}

/** Connects, unless there is a connection. */
export function open() {
  if (socket) {
    return;
  }
  socket = IS_ONLINE ? new Machine(() => [...pending.values()][0]?.message) : openWebSocket();
  let isFirst = true;

  socket.onopen = () => {
    backoff = MIN_BACKOFF_MS;
    listeners.connected();
    pending.forEach(({ message }, id) => send({ ...message, id }));
  };
  socket.onmessage = (/** @type {{ data: any }} */ { data }) => {
    if (typeof data !== "string") {
      listeners.printed(decodeOutput(data));
      return;
    }
    receive(JSON.parse(data), isFirst ? {} : state.board);
    isFirst = false;
  };
  socket.onclose = closed;
}

/** @returns {WebSocket} */
function openWebSocket() {
  const address = new URL("socket", import.meta.url);
  address.protocol = address.protocol === "https:" ? "wss:" : "ws:";
  return Object.assign(new WebSocket(address), { binaryType: "arraybuffer" });
}

/**
 * @param {{ reply?: Reply & { id: number } }} changes The changed entries of the board, where null removes one.
 * @param {object} board
 */
function receive({ reply, ...changes }, board) {
  const entries = Object.entries({ ...board, ...changes }).filter(([, value]) => value !== null);
  const error = state.error === NOT_CONNECTED ? null : state.error;
  update({ board: Object.fromEntries(entries), connection: "connected", error });

  if (reply && pending.has(reply.id)) {
    pending.get(reply.id)?.resolve(reply);
    pending.delete(reply.id);
  } else if (reply?.error) {
    update({ error: reply.error });
  }

  // The request that loaded the online book's machine may not have begun to start the lab.
  if (!pending.size || (state.board.lab?.state ?? "off") !== "off") {
    update({ loading: null });
  }
}

/**
 * @param {ArrayBuffer} frame
 * @returns {Output}
 */
function decodeOutput(frame) {
  const header = new DataView(frame);
  return {
    terminal: header.getUint32(0, true),
    isReplay: header.getUint8(4) === 1,
    offset: Number(header.getBigUint64(5, true)),
    bytes: new Uint8Array(frame, OUTPUT_HEADER_BYTES),
  };
}

function closed() {
  socket = null;
  pending.forEach(({ resolve }) => resolve(IS_ONLINE ? {} : { error: NOT_CONNECTED }));
  pending.clear();

  if (IS_ONLINE) {
    update({ board: { course: state.board.course, handouts: state.board.handouts }, connection: "idle", loading: null });
  } else if (document.hidden) {
    update({ connection: "idle" });
  } else {
    update({ connection: "lost" });
    window.setTimeout(open, backoff);
    backoff = Math.min(backoff * 2, MAX_BACKOFF_MS);
  }
}
