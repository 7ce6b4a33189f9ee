// What the browser remembers: the layout, unsaved files and quiz results. docs/formats.md lists the entries.

import { IS_HOSTED, IS_ONLINE, ROOT } from "./site.js";

// Books on one host differ in their paths. The path of `swarmlab serve` is its access key, which mustn't be stored.
export const BOOK = IS_ONLINE ? ROOT.pathname : document.querySelector(".menu-title")?.textContent;
// The students of a hosted class may share a browser. Their seats store their work, and the start of the key tells them apart.
const PREFIX = `swarmlab/1/${BOOK}${IS_HOSTED ? ROOT.pathname.slice(0, 5) : ""}/`;
const STORAGE = IS_HOSTED ? "sessionStorage" : "localStorage";

/**
 * Reads an entry. A missing field, or one of the wrong type, gets its default.
 * @template {object} T
 * @param {string} name
 * @param {T} defaults
 * @returns {T}
 */
export function recall(name, defaults) {
  try {
    const stored = { ...JSON.parse(window[STORAGE].getItem(PREFIX + name) ?? "{}") };
    const invalid = Object.entries(defaults).filter(([key, value]) => typeof stored[key] !== typeof value);
    return { ...stored, ...Object.fromEntries(invalid) };
  } catch {
    return defaults;
  }
}

/**
 * @param {string} name
 * @param {object} value
 * @returns {boolean} False if the browser's storage is full or disabled.
 */
export function remember(name, value) {
  try {
    window[STORAGE].setItem(PREFIX + name, JSON.stringify(value));
    return true;
  } catch {
    return false;
  }
}

/**
 * Calls `listener` when another tab changes an entry.
 * @param {string} name
 * @param {() => void} listener
 */
export function onStored(name, listener) {
  window.addEventListener("storage", (event) => {
    if (event.key === PREFIX + name) {
      listener();
    }
  });
}
