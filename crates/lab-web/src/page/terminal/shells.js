// Decides which terminals are shown, opens their shells, and keeps a screen for each.

import { send } from "../connection.js";
import { openInEditor } from "../editor/view.js";
import { isReady } from "../lab.js";
import { onUpdate, state } from "../state.js";
import { findAll } from "../widgets.js";
import { isVisible, setLayout, showPane } from "../workbench/layout.js";
import { Screen, WIDE_COLUMNS } from "./screen.js";

/** @import { TerminalInfo } from "../protocol.js" */

/** The shell on the machine that hosts the nodes. */
const HOST = "lab";

/** @type {Map<number, Screen>} */
const screens = new Map();
/** @type {Set<string>} The shells that were asked for and haven't been listed yet. */
const requested = new Set();
/** @type {TerminalInfo[]} */
let listed = [];
/** @type {{ name?: string, text: string, from: Element | null } | null} What to focus and paste once its terminal is ready. */
let wanted = null;

export function mountTerminals() {
  onUpdate(() => {
    discardUnlisted();
    if (isVisible("terminal")) {
      shownNames().forEach((name, index) => attach(name, findAll(".wb-screen-holder")[index]));
      focusWanted();
    }
  });
}

/** @returns {string[]} The shells of the running lab. */
function shellNames() {
  const { lab } = state.board;
  return lab?.nodes && lab.state !== "off" ? [...lab.nodes, HOST] : [];
}

/** @returns {string[]} The shells, and the terminals of commands such as `solve`. */
export function terminalNames() {
  return [...new Set([...shellNames(), ...(state.board.terminals ?? []).map(({ name }) => name)])];
}

/** @returns {string[]} Up to two terminals. A remembered one that this lab lacks gives way to the first free one. */
export function shownNames() {
  const { firstTerminal, secondTerminal } = state.layout;
  const names = terminalNames();
  const first = names.includes(firstTerminal) ? firstTerminal : names[0];

  const others = names.filter((name) => name !== first);
  const second = others.includes(secondTerminal) ? secondTerminal : others[0];
  return [first, secondTerminal && second].filter(Boolean);
}

/**
 * Shows a terminal in the first or second place, and gives it the focus. If it's in the other place, the two swap.
 * @param {number} place
 * @param {string} name
 * @param {string} [text] Pasted into it.
 */
export function selectTerminal(place, name, text = "") {
  const shown = shownNames();
  const chosen = shown.map((other) => (other === name ? shown[place] : other));
  chosen[place] = name;

  // A shell exits when its node loses power.
  if (listed.some((terminal) => terminal.name === name && terminal.ended)) {
    openShell(name);
  }

  wanted = { name, text, from: document.activeElement };
  setLayout({ firstTerminal: chosen[0], secondTerminal: chosen[1] ?? "" });
}

/**
 * Brings the end of a node's terminal into view, without moving the focus. The lab needn't have started yet.
 * @param {string} node
 * @returns {[number, number]} The rows and columns for its shell, if it has none.
 */
export function revealTerminal(node) {
  if (!shownNames().includes(node)) {
    setLayout({ firstTerminal: node });
  }
  screens.get(listed.find(({ name }) => name === node)?.number ?? 0)?.terminal.scrollToBottom();
  return [24, WIDE_COLUMNS];
}

/**
 * Types a command at a node's prompt, and leaves it to the reader to press Enter.
 * @param {string} node
 * @param {string} line
 */
export function offerCommand(node, line) {
  showPane("terminal");
  selectTerminal(Math.max(0, shownNames().indexOf(node)), node, line.replace(/\p{Cc}/gu, " "));
}

/** Moves the focus to a shell or, without a lab, to the button that starts one. */
export async function showTerminal() {
  const shell = shownNames().find((name) => shellNames().includes(name)) ?? shellNames()[0];
  if (shell) {
    offerCommand(shell, "");
  } else {
    await showPane("terminal");
    findAll(".wb-bar .wb-primary")[0]?.focus();
  }
}

/** Like `showTerminal`, for a lab that has just started. The server may confirm that before it lists the lab's nodes. */
export function showNewTerminal() {
  if (shellNames().length) {
    showTerminal();
  } else {
    wanted = { text: "", from: document.activeElement };
    showPane("terminal");
  }
}

/** @param {import("../connection.js").Output} output */
export function print(output) {
  screenOf(output.terminal).print(output);
  focusWanted();
}

export function discardScreens() {
  screens.forEach((screen) => screen.dispose());
  screens.clear();
  requested.clear();
  listed = [];
}

/** Output can arrive before its terminal is listed, so a screen stays until its terminal leaves the list. */
function discardUnlisted() {
  const current = state.board.terminals ?? [];
  for (const { number } of listed.filter((old) => current.every(({ number }) => number !== old.number))) {
    screens.get(number)?.dispose();
    screens.delete(number);
  }

  const opened = current.filter(({ number }) => listed.every((old) => old.number !== number));
  opened.forEach(({ name }) => requested.delete(name));
  listed = current;
}

/**
 * @param {number} number
 * @returns {Screen}
 */
function screenOf(number) {
  const screen = screens.get(number) ?? new Screen(number, () => reopenIfEnded(number), (path) => edit(number, path));
  screens.set(number, screen);
  return screen;
}

/**
 * @param {string} name
 * @param {HTMLElement} holder
 */
function attach(name, holder) {
  const terminal = listed.find((other) => other.name === name);
  if (!terminal) {
    holder.replaceChildren();
    openShell(name);
    return;
  }

  const screen = screenOf(terminal.number);
  if (screen.element.parentNode !== holder) {
    holder.replaceChildren(screen.element, screen.sign);
  }
  screen.fit();
}

/** @param {string} name */
function openShell(name) {
  if (isReady() && !requested.has(name) && shellNames().includes(name)) {
    requested.add(name);
    send({ do: "terminal", name, rows: 24, columns: WIDE_COLUMNS });
  }
}

/**
 * @param {number} number The terminal in which the reader has run `edit`.
 * @param {string} path
 */
function edit(number, path) {
  const node = listed.find((terminal) => terminal.number === number)?.name;
  if (node && state.board.lab?.nodes?.includes(node)) {
    openInEditor(node, path);
  }
}

/** @param {number} number */
function reopenIfEnded(number) {
  const ended = listed.find((terminal) => terminal.number === number && terminal.ended);
  if (ended && shellNames().includes(ended.name)) {
    offerCommand(ended.name, "");
  } else if (ended) {
    showTerminal();
  }
}

async function focusWanted() {
  const name = wanted?.name ?? shownNames()[0];
  const terminal = listed.find((other) => other.name === name);
  const screen = terminal && screens.get(terminal.number);
  if (!wanted || requested.has(name) || !screen?.offset || !screen.element.isConnected) {
    return;
  }

  const { text, from } = wanted;
  wanted = null;
  await screen.fit();

  const hasMovedOn = document.activeElement !== from && document.activeElement !== document.body;
  if (!hasMovedOn) {
    screen.terminal.focus();
  }
  if (text) {
    screen.terminal.write("", () => screen.terminal.paste(text));
  }
}
