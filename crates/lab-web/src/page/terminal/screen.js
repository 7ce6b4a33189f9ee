// One xterm.js terminal: its output, its keys and its size.

import { Terminal } from "@xterm/xterm";
import { send, sendKeys } from "../connection.js";
import { state } from "../state.js";
import { correctKeys } from "./keys.js";
import { overflowSign } from "./overflow.js";
import { scrollByTouch } from "./touch.js";

/** Docker doesn't fit its tables to the terminal. A terminal this wide scrolls sideways instead of wrapping their rows. */
export const WIDE_COLUMNS = 220;
/** The escape sequence with which `edit` names a file, as a JSON string. See editor.rs in `lab-cluster`. */
const EDIT_SEQUENCE = 7771;
const SCROLLBAR_WIDTH = 14;
const FONT = '"Source Code Pro", monospace';
/** The terminal is dark in every theme. workbench.css has the same background. */
const THEME = { background: "#10171f", foreground: "#e3ebf2", cursor: "#5fd3a5", green: "#5fd3a5", blue: "#84b9f5" };

// xterm.js measures the font once, when it opens.
const fontLoaded = document.fonts.load(`12px ${FONT}`).catch(() => {});

export class Screen {
  /** The element that scrolls sideways. */
  element = document.createElement("div");
  terminal = new Terminal({ cols: WIDE_COLUMNS, fontFamily: FONT, scrollback: 5000, minimumContrastRatio: 4.5, theme: THEME });
  /** The number of bytes of output so far. */
  offset = 0;

  #number;
  #observer = new ResizeObserver(() => requestAnimationFrame(() => this.fit()));
  #replaysInProgress = 0;
  #reportedSize = "";
  #cellWidth = 0;
  #cellHeight = 0;
  #measuredFontSize = 0;

  /**
   * @param {number} number The server's number for this terminal.
   * @param {() => void} onEnter
   * @param {(path: string) => void} [onEdit] Called when the reader runs `edit FILE`.
   */
  constructor(number, onEnter, onEdit) {
    this.#number = number;
    this.element.className = "wb-screen";
    this.#observer.observe(this.element);

    const { terminal } = this;
    terminal.onData((text) => this.#send(new TextEncoder().encode(text)));
    terminal.onBinary((text) => this.#send(Uint8Array.from(text, (letter) => letter.charCodeAt(0))));
    terminal.onKey(({ key }) => key === "\r" && onEnter());
    terminal.attachCustomKeyEventHandler((event) => this.#takesKey(event));
    terminal.onRender(() => {
      this.#measureCell();
      this.#fitToLongestLine();
    });
    terminal.onCursorMove(() => this.#followCursor());
    terminal.buffer.onBufferChange(() => this.fit());
    terminal.parser.registerOscHandler(EDIT_SEQUENCE, (path) => {
      if (!this.#replaysInProgress && !document.hidden && /^"([^"\\\p{Cc}]|\\["\\])*"$/u.test(path)) {
        onEdit?.(JSON.parse(path));
      }
      return true;
    });
    /** Goes beside `element`. */
    this.sign = overflowSign(terminal, this.element, () => this.#cellWidth);

    correctKeys(terminal, this.element);
    scrollByTouch(terminal, this.element, () => this.#cellHeight);
    this.element.addEventListener("wheel", leaveSidewaysScrolling, { capture: true, passive: true });
    // Another tab may have resized the terminal.
    this.element.addEventListener("focusin", () => {
      this.#reportedSize = "";
      this.fit();
    });
  }

  /** @param {import("../connection.js").Output} output */
  print({ offset, isReplay, bytes }) {
    if (offset !== this.offset) {
      this.terminal.reset();
    }
    this.offset = offset + bytes.length;

    this.#replaysInProgress += Number(isReplay);
    this.terminal.write(bytes, () => {
      this.#replaysInProgress -= Number(isReplay);
      send({ do: "seen", terminal: this.#number, at: offset + bytes.length });
    });
  }

  /** Applies the reader's settings, and gives the terminal as many rows and columns as it has room for. */
  async fit() {
    await fontLoaded;
    const { terminal, element } = this;
    if (!element.clientHeight) {
      return;
    }

    terminal.options.fontSize = element.clientWidth > 1100 ? 14 : 12;
    terminal.options.screenReaderMode = state.layout.screenReader;
    if (!terminal.element) {
      terminal.open(element);
      terminal.textarea?.setAttribute("aria-label", "Terminal. Press Shift+Tab to leave it.");
    }

    if (!this.#cellHeight) {
      return;
    }

    // A full-screen program, such as an editor, must see the real width.
    const wraps = state.layout.wrapLines || terminal.buffer.active.type === "alternate";
    const columns = Math.max(wraps ? 20 : WIDE_COLUMNS, Math.floor((element.clientWidth - SCROLLBAR_WIDTH) / this.#cellWidth));
    const rows = Math.max(2, Math.floor((element.offsetHeight - SCROLLBAR_WIDTH) / this.#cellHeight));
    if (this.#reportedSize !== `${rows}x${columns}`) {
      this.#reportedSize = `${rows}x${columns}`;
      terminal.resize(columns, rows);
      send({ do: "size", terminal: this.#number, rows, columns });
    }
  }

  dispose() {
    this.#observer.disconnect();
    this.element.remove();
    this.sign.remove();
    this.terminal.dispose();
  }

  /**
   * xterm.js also answers a program's queries this way. Only one tab may do that, and not again for old output.
   * @param {Uint8Array} keys
   */
  #send(keys) {
    if (!this.#replaysInProgress && document.hasFocus()) {
      sendKeys(this.#number, keys);
    }
  }

  /**
   * @param {KeyboardEvent} event
   * @returns {boolean} False for the keys with which the browser leaves the terminal, pastes, and copies a selection.
   */
  #takesKey({ key, code, shiftKey, ctrlKey, altKey }) {
    const shortcut = ctrlKey && !altKey ? key.toLowerCase() : "";
    if (shortcut === "c" && this.terminal.hasSelection()) {
      // After the copy, Ctrl+C must interrupt again.
      window.setTimeout(() => this.terminal.clearSelection());
      return false;
    }
    // With Shift, WebKitGTK calls the Tab key "Unidentified".
    return shortcut !== "v" && !([key, code].includes("Tab") && shiftKey);
  }

  /** The screen's size matches its rows and columns only after a render, because xterm.js defers resizing while it's hidden. */
  #measureCell() {
    const { rows, cols, options: { fontSize = 0 } } = this.terminal;
    const area = fontSize === this.#measuredFontSize ? null : this.element.querySelector(".xterm-screen")?.getBoundingClientRect();
    if (area?.height) {
      this.#measuredFontSize = fontSize;
      this.#cellWidth = area.width / cols;
      this.#cellHeight = area.height / rows;
      this.fit();
    }
  }

  /** Limits sideways scrolling to the text, so that a scrollbar means that there is more to see. */
  #fitToLongestLine() {
    const buffer = this.terminal.buffer.active;
    let longest = buffer.cursorX + 1;
    for (let row = 0; row < this.terminal.rows; row++) {
      const line = buffer.getLine(buffer.viewportY + row);
      let end = this.terminal.cols;
      while (end > longest && !line?.getCell(end - 1)?.getChars().trim()) {
        end--;
      }
      longest = end;
    }
    this.element.style.setProperty("--wb-line-width", `${Math.floor(longest * this.#cellWidth) + SCROLLBAR_WIDTH}px`);
  }

  #followCursor() {
    const cursorEnd = (this.terminal.buffer.active.cursorX + 1) * this.#cellWidth + SCROLLBAR_WIDTH;
    const overflow = cursorEnd - this.element.clientWidth;
    if (overflow > 0) {
      this.#fitToLongestLine();
    }
    this.element.scrollLeft = Math.max(0, overflow);
  }
}

/** @param {WheelEvent} event One that xterm.js would swallow. */
function leaveSidewaysScrolling(event) {
  if (event.shiftKey || Math.abs(event.deltaX) > Math.abs(event.deltaY)) {
    event.stopPropagation();
  }
}
