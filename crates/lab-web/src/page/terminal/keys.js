// Corrects keys that xterm.js 6.0 misreads.

const ENTER_KEY_CODE = 13;
const INTERRUPT = "\x03";

/**
 * Safari gives Ctrl+C on an iPad's keyboard the key code of Enter, so it would run the line (xterm.js issue 5721).
 * @param {import("@xterm/xterm").Terminal} terminal
 * @param {HTMLElement} element The terminal's container.
 */
export function correctKeys(terminal, element) {
  element.addEventListener("keydown", (event) => {
    if (event.ctrlKey && event.keyCode === ENTER_KEY_CODE && (event.code === "KeyC" || event.key.toLowerCase() === "c")) {
      event.preventDefault();
      event.stopPropagation();
      terminal.input(INTERRUPT);
    }
  }, { capture: true });
}
