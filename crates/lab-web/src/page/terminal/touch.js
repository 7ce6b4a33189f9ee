// Scrolls a terminal with a finger, which xterm.js 6.0 doesn't do. Taps, zooming and sideways drags are left to the browser.

/** @import { Terminal } from "@xterm/xterm" */

/** A finger that moves less than this is tapping. */
const TAP_PIXELS = 6;

/**
 * @param {Terminal} terminal
 * @param {HTMLElement} element The terminal's container.
 * @param {() => number} rowHeight
 */
export function scrollByTouch(terminal, element, rowHeight) {
  let gesture = new AbortController();

  element.addEventListener("touchstart", ({ target, touches }) => {
    gesture.abort();
    gesture = new AbortController();
    if (touches.length === 1 && rowHeight() && target instanceof HTMLElement && !target.closest(".scrollbar")) {
      // Scrolling may remove the touched element from the page, and its events then no longer reach the container.
      target.addEventListener("touchmove", dragListener(terminal, touches[0], rowHeight()), { passive: false, signal: gesture.signal });
    }
  }, { passive: false });
}

/**
 * @param {Terminal} terminal
 * @param {Touch} start
 * @param {number} rowHeight
 * @returns {(event: TouchEvent) => void}
 */
function dragListener(terminal, { clientX, clientY }, rowHeight) {
  /** @type {boolean | undefined} */
  let isVertical;
  let scrolledRows = 0;

  return (event) => {
    const left = clientX - event.touches[0].clientX;
    const up = clientY - event.touches[0].clientY;
    if (Math.hypot(left, up) >= TAP_PIXELS) {
      isVertical ??= Math.abs(up) > Math.abs(left);
    }
    if (!isVertical) {
      return;
    }

    event.preventDefault();
    const rows = Math.round(up / rowHeight);
    scroll(terminal, rows - scrolledRows);
    scrolledRows = rows;
  };
}

/**
 * A full-screen program has no scrollback, so it gets arrow keys, as it does from the mouse wheel.
 * @param {Terminal} terminal
 * @param {number} rows Negative to scroll back.
 */
function scroll(terminal, rows) {
  if (terminal.buffer.active.type === "normal") {
    terminal.scrollLines(rows);
  } else if (rows) {
    const prefix = terminal.modes.applicationCursorKeysMode ? "\x1bO" : "\x1b[";
    terminal.input(`${prefix}${rows < 0 ? "A" : "B"}`.repeat(Math.abs(rows)));
  }
}
