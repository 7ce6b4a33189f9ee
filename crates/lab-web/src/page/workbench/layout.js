// Which panes are visible and how large they are.

import { html } from "lit-html";
import { CHAPTER, IS_HOMEWORK, PRACTICE } from "../lab.js";
import { DEFAULT_LAYOUT, state, update } from "../state.js";
import { remember } from "../storage.js";
import { iconButton } from "../widgets.js";

/** @import { Pane } from "../state.js" */
/** @import { View } from "../widgets.js" */
/** @typedef {"width" | "clusterHeight" | "editorHeight"} Size */

/** A screen that has room for the text or for one pane. workbench.css has the same width. */
export const NARROW = matchMedia("(max-width: 899px)");
const OPEN_SETTING = CHAPTER || IS_HOMEWORK || PRACTICE ? "openBesideLabs" : "openElsewhere";
/** @type {Record<Size, [number, number]>} */
const RANGES = { width: [30, 75], clusterHeight: [4, 80], editorHeight: [4, 80] };
const KEYBOARD_STEP = 3;

/**
 * @param {Partial<typeof DEFAULT_LAYOUT>} changes
 * @returns {Promise<void>}
 */
export function setLayout(changes) {
  const layout = { ...state.layout, ...changes };
  remember("layout", layout);
  return update({ layout });
}

/** @returns {"closed" | "beside" | Pane} The workbench's mode, where a pane's name means that it covers the text. */
export function mode() {
  if (NARROW.matches) {
    return state.phonePane || "closed";
  }
  return state.layout[OPEN_SETTING] ? state.layout.maximized || "beside" : "closed";
}

/**
 * @param {Pane} pane
 * @returns {boolean}
 */
export function isVisible(pane) {
  return mode() === pane || (mode() === "beside" && ["terminal", state.layout.upperPane].includes(pane));
}

/**
 * @param {Pane} pane
 * @returns {Promise<void>}
 */
export function showPane(pane) {
  if (NARROW.matches) {
    return update({ phonePane: pane });
  }

  const { upperPane, maximized } = state.layout;
  return setLayout({
    [OPEN_SETTING]: true,
    upperPane: pane === "terminal" ? upperPane : pane,
    maximized: maximized && pane,
  });
}

/** @returns {Promise<void>} */
export function showText() {
  update({ phonePane: "" });
  return setLayout({ maximized: "" });
}

/** @returns {Promise<void>} */
export function hideWorkbench() {
  return setLayout({ [OPEN_SETTING]: false, maximized: "" });
}

/**
 * @param {Pane} pane
 * @returns {View}
 */
export function maximizeButton(pane) {
  return mode() === pane
    ? iconButton("restore", "Show the text again", showText)
    : iconButton("maximize", `Maximize the ${pane}`, () => setLayout({ maximized: pane }));
}

/**
 * The edge of a pane, which is moved by dragging or with the arrow keys. A double click restores it.
 * @param {Size} size
 * @param {string} label
 * @returns {View}
 */
export function splitter(size, label) {
  const [min, max] = RANGES[size];
  return html`<div class="wb-splitter" role="separator" tabindex="0" aria-label=${label}
    aria-orientation=${size === "width" ? "vertical" : "horizontal"}
    aria-valuemin=${min} aria-valuemax=${max} aria-valuenow=${Math.round(state.layout[size])}
    @pointerdown=${beginDrag} @pointermove=${drag.bind(null, size)} @keydown=${nudge.bind(null, size)}
    @dblclick=${() => resize(size, DEFAULT_LAYOUT[size])}></div>`;
}

/**
 * @param {Size} size
 * @param {number} percent
 */
function resize(size, percent) {
  const [min, max] = RANGES[size];
  setLayout({ [size]: Math.min(max, Math.max(min, percent)) });
}

/** @param {PointerEvent & { target: HTMLElement }} event */
function beginDrag(event) {
  event.preventDefault();
  event.target.setPointerCapture(event.pointerId);
}

/**
 * @param {Size} size
 * @param {PointerEvent & { target: HTMLElement }} event
 */
function drag(size, { target, pointerId, clientX, clientY }) {
  const area = target.parentElement?.getBoundingClientRect();
  if (area && target.hasPointerCapture(pointerId)) {
    resize(size, 100 * (size === "width" ? 1 - clientX / area.right : (clientY - area.top) / area.height));
  }
}

/**
 * @param {Size} size
 * @param {KeyboardEvent} event
 */
function nudge(size, event) {
  const direction = { ArrowLeft: 1, ArrowDown: 1, ArrowRight: -1, ArrowUp: -1 }[event.key];
  if (direction) {
    event.preventDefault();
    resize(size, state.layout[size] + direction * KEYBOARD_STEP);
  }
}
