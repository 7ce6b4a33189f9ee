// The terminals' tabs and settings. shells.js puts the screens into their holders.

import { html, nothing } from "lit-html";
import { IS_HOMEWORK, PRACTICE } from "../lab.js";
import { state } from "../state.js";
import { button, tabs } from "../widgets.js";
import { labStatus } from "../workbench/bar.js";
import { maximizeButton, setLayout } from "../workbench/layout.js";
import { selectTerminal, shownNames, terminalNames } from "./shells.js";

/** @import { View } from "../widgets.js" */

/** @returns {View} */
export function terminalsView() {
  const shown = shownNames();
  if (!shown.length) {
    const { kind, text } = labStatus();
    const elsewhere = PRACTICE ? "Open an incident" : "Run a command from the text, or press Start lab";
    const advice = IS_HOMEWORK ? "Start an exercise" : elsewhere;
    return html`<div class="wb-pane wb-terminal">
      <div class="wb-head"><span class="wb-tabs">Terminal</span>${maximizeButton("terminal")}</div>
      <p class="wb-empty">${kind === "off" ? `${advice}, and you get a shell on each node here.` : text}</p>
    </div>`;
  }

  return html`${shown.map(terminalView)}
    <p class="wb-keys"><kbd>Shift+Tab</kbd> leaves the terminal. <kbd>Alt+L</kbd> switches between the text and the terminal.</p>`;
}

/**
 * @param {string} name
 * @param {number} place
 * @returns {View}
 */
function terminalView(name, place) {
  return html`<div class="wb-pane wb-terminal">
    <div class="wb-head">
      ${tabs(place ? "Second terminal" : "Terminal", terminalNames(), name, (other) => selectTerminal(place, other))}
      ${place ? nothing : settingsView()}
    </div>
    <div class="wb-screen-holder" role="tabpanel" aria-label=${name}></div>
  </div>`;
}

/** @returns {View} */
function settingsView() {
  const { wrapLines, screenReader } = state.layout;
  return html`
    ${button("Split", toggleSplit, { pressed: shownNames().length > 1, title: "Show a second terminal" })}
    ${button("Wrap", () => setLayout({ wrapLines: !wrapLines }), { pressed: wrapLines, title: "Wrap long lines" })}
    ${button("Screen reader", () => setLayout({ screenReader: !screenReader }), {
      pressed: screenReader,
      title: "Let a screen reader announce the terminal's output",
    })}
    ${maximizeButton("terminal")}`;
}

function toggleSplit() {
  const [first, second] = shownNames();
  const next = terminalNames().find((name) => name !== first);
  if (next && !second) {
    selectTerminal(1, next);
  } else {
    setLayout({ secondTerminal: "" });
  }
}
