// What the page and its lab say to each other: messages that src/serve/message.rs describes, over the connection of way.js.

import { isThere, reach } from "./way.js";

const CLOSE_AFTER = 20000; // milliseconds out of sight
const FIRST_PAUSE = 250;
const LAST_PAUSE = 5000;

// What is known of the lab, by name; see Workplace and Keeper.
export const parts = {};

const listeners = [];
const readers = [];
let socket = null;
let pause = FIRST_PAUSE;
let greeting = () => {};
let away = 0;
let asked = null; // what a machine that is still being loaded was asked for

// Calls `listener(names)` with the names of parts that have changed.
export function onChange(listener) {
  listeners.push(listener);
}

// Calls `reader(terminal, from, old, bytes)` with what terminals have printed.
export function onPrinted(reader) {
  readers.push(reader);
}

const isOpen = () => Boolean(socket) && socket.readyState === WebSocket.OPEN;

// Says something, if anybody listens.
export function say(word) {
  if (isOpen()) {
    socket.send(JSON.stringify(word));
  }
}

// Asks for the lab or for something in it. Where the lab is in the page, this is what begins it.
export function want(word) {
  if (isThere || isOpen()) {
    say(word);
    return;
  }
  asked = word;
  if (!socket) {
    open();
  }
}

// Switches the lab off.
export function switchOff() {
  if (isThere) {
    say({ do: "close" });
  } else if (socket) {
    socket.close();
  }
}

// Types into a terminal.
export function type(terminal, text, binary) {
  if (!isOpen()) {
    return;
  }
  const keys = binary ? Uint8Array.from(text, (c) => c.charCodeAt(0)) : new TextEncoder().encode(text);
  const frame = new Uint8Array(4 + keys.length);
  new DataView(frame.buffer).setUint32(0, terminal, true);
  frame.set(keys, 4);
  socket.send(frame);
}

// Connects now, and again whenever the connection is lost. `greet` is called each time.
export function connect(greet) {
  greeting = greet;
  if (!isThere) {
    return;
  }
  open();
  document.addEventListener("visibilitychange", () => {
    window.clearTimeout(away);
    if (document.hidden) {
      // a page that nobody sees costs nothing
      away = window.setTimeout(() => socket && socket.close(), CLOSE_AFTER);
    } else if (socket) {
      // another page may have been read meanwhile
      greeting();
    } else {
      open();
    }
  });
}

function open() {
  const own = reach();
  socket = own;
  let first = true;
  own.onopen = () => {
    pause = FIRST_PAUSE;
    greeting();
    if (asked) {
      say(asked);
      asked = null;
    }
  };
  // only a machine in the page has these two: it takes a while, and may not work out
  own.onprogress = (text) => take({ loading: text });
  own.onerror = (event) => {
    if (event.reason) {
      take({ loading: null, trouble: event.reason });
    }
  };
  own.onmessage = (event) => {
    if (typeof event.data !== "string") {
      const head = new DataView(event.data);
      const from = Number(head.getBigUint64(5, true));
      const bytes = new Uint8Array(event.data, 13);
      readers.forEach((reader) => reader(head.getUint32(0, true), from, head.getUint8(4) === 1, bytes));
      return;
    }
    const news = JSON.parse(event.data);
    if (first) {
      // what is not told now has gone meanwhile
      Object.keys(parts).filter((name) => !(name in news)).forEach((name) => { news[name] = null; });
      first = false;
    }
    take(news);
  };
  own.onclose = () => {
    if (socket !== own) {
      return;
    }
    socket = null;
    if (!isThere) {
      asked = null;
      take(Object.fromEntries(Object.keys(parts).filter((name) => name !== "trouble").map((name) => [name, null])));
      return;
    }
    take({ away: !document.hidden });
    if (!document.hidden) {
      window.setTimeout(() => socket || document.hidden || open(), pause);
      pause = Math.min(pause * 2, LAST_PAUSE);
    }
  };
}

function take(news) {
  Object.keys(news).forEach((name) => {
    if (news[name] === null) {
      delete parts[name];
    } else {
      parts[name] = news[name];
    }
  });
  listeners.forEach((listener) => listener(Object.keys(news)));
}
