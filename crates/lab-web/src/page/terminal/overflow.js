// The sign that a terminal's lines continue to the right. Many systems hide scrollbars until they are used.

/** @import { Terminal } from "@xterm/xterm" */

/** The first line of one of Docker's tables. */
const HEADER = /^(?=.* {3})[A-Z][A-Z /%]*$/;
const PROMPT_LINE = /^(?:manager|worker|lab)\d*\$.*$/m;

/**
 * @param {Terminal} terminal
 * @param {HTMLElement} scroller
 * @param {() => number} cellWidth In pixels.
 * @returns {HTMLButtonElement} Names the table columns that are out of view, and scrolls to them and back.
 */
export function overflowSign(terminal, scroller, cellWidth) {
  const sign = Object.assign(document.createElement("button"), { type: "button", className: "wb-button wb-overflow", hidden: true });
  let target = 0;

  function describe() {
    const { scrollLeft, clientWidth, scrollWidth } = scroller;
    const edge = Math.ceil((scrollLeft + clientWidth) / cellWidth());
    const lines = scrollWidth > clientWidth ? latestOutput(terminal) : [];

    // A column that has only its heading isn't worth scrolling to.
    const rows = lines.filter((line) => !HEADER.test(line));
    const hasMore = rows.some((row) => row.length > edge);
    const columns = columnsOf(lines.reverse().find((line) => HEADER.test(line)) ?? "");
    const cutOff = columns.filter(({ start, end }) => rows.some((row) => row.slice(Math.max(start, edge), end).trim()));

    // The first of them moves to the left edge, unless it's there already.
    const next = cutOff.map(({ start }) => start * cellWidth()).find((left) => left > scrollLeft + 1);
    target = hasMore ? Math.min(next ?? Infinity, scrollLeft + 0.9 * clientWidth) : 0;
    sign.textContent = hasMore ? `${cutOff.map(({ name }) => name).join(", ") || "Lines continue"} →` : "← Back";
    sign.hidden = !hasMore && !scrollLeft;
  }

  terminal.onRender(describe);
  scroller.addEventListener("scroll", describe, { passive: true });
  new ResizeObserver(describe).observe(scroller);
  sign.addEventListener("click", () => (scroller.scrollLeft = target));
  return sign;
}

/**
 * @param {Terminal} terminal
 * @returns {string[]} The lines of the last command on the screen that printed any.
 */
function latestOutput({ buffer: { active }, rows }) {
  const lines = Array.from({ length: rows }, (_, row) => active.getLine(active.viewportY + row)?.translateToString().trimEnd() ?? "");
  const outputs = lines.join("\n").split(PROMPT_LINE).filter((output) => output.trim());
  return outputs.at(-1)?.split("\n") ?? [];
}

/**
 * @param {string} header
 * @returns {{ name: string, start: number, end: number }[]} Positions are in characters.
 */
function columnsOf(header) {
  const cells = [...header.matchAll(/(\S+(?: \S+)*)( *)/g)];
  return cells.map(({ 0: cell, 1: name, 2: gap, index }) => ({ name, start: index, end: gap ? index + cell.length - 3 : Infinity }));
}
