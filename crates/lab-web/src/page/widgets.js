// Small templates and DOM operations that several views share.

import { html, nothing, svg } from "lit-html";

/** @typedef {import("lit-html").TemplateResult | typeof nothing} View */

const ICONS = {
  maximize: "M2 6V2h4M10 2h4v4M14 10v4h-4M6 14H2v-4",
  restore: "M6 2v4H2M14 6h-4V2M10 14v-4h4M2 10h4v4",
  close: "M3.5 3.5l9 9M12.5 3.5l-9 9",
  hide: "M3 3l5 5-5 5M13 2v12",
};

/**
 * A busy button ignores clicks, but unlike a disabled one it keeps the keyboard's focus.
 * @param {string} label
 * @param {() => unknown} action
 * @param {{ title?: string, primary?: boolean, busy?: boolean, pressed?: boolean }} [options]
 * @returns {View}
 */
export function button(label, action, { title, primary, busy, pressed } = {}) {
  return html`<button type="button" class="wb-button ${primary ? "wb-primary" : ""}" title=${title ?? nothing}
    aria-disabled=${busy || nothing} aria-pressed=${pressed ?? nothing} @click=${() => busy || action()}>${label}</button>`;
}

/**
 * @param {keyof typeof ICONS} icon
 * @param {string} label
 * @param {() => unknown} action
 * @returns {View}
 */
export function iconButton(icon, label, action) {
  return html`<button type="button" class="wb-icon wb-${icon}" title=${label} aria-label=${label} @click=${action}>
    <svg viewBox="0 0 16 16" aria-hidden="true">${svg`<path d=${ICONS[icon]} />`}</svg>
  </button>`;
}

/**
 * A row of tabs. It's one tab stop, within which the arrow keys move.
 * @template {string} T
 * @param {string} label
 * @param {readonly T[]} names
 * @param {string} selected
 * @param {(name: T) => unknown} select
 * @param {(name: T) => string} [title]
 * @returns {View}
 */
export function tabs(label, names, selected, select, title = String) {
  const items = names.map((name) => html`<button type="button" role="tab" class="wb-tab" aria-selected=${name === selected}
    tabindex=${name === selected ? 0 : -1} @click=${() => select(name)}>${title(name)}</button>`);
  return html`<div class="wb-tabs" role="tablist" aria-label=${label} @keydown=${moveBetweenTabs}>${items}</div>`;
}

/** @param {KeyboardEvent & { currentTarget: HTMLElement }} event */
function moveBetweenTabs(event) {
  const all = [...event.currentTarget.querySelectorAll("button")];
  const index = all.findIndex((tab) => tab === event.target);
  const next = { ArrowLeft: index - 1, ArrowRight: (index + 1) % all.length, Home: 0, End: -1 }[event.key];
  if (next !== undefined) {
    event.preventDefault();
    all.at(next)?.focus();
  }
}

/**
 * @param {string} text A message in which code is enclosed in backticks.
 * @returns {View}
 */
export function message(text) {
  return html`${text.split("`").map((part, index) => (index % 2 ? html`<code>${part}</code>` : part))}`;
}

/**
 * Adds an element to the book's own markup, for a view to render into.
 * @param {Element | null | undefined} anchor
 * @param {InsertPosition} position
 * @returns {HTMLElement}
 */
export function slot(anchor, position) {
  const element = document.createElement("div");
  element.className = "wb-slot";
  anchor?.insertAdjacentElement(position, element);
  return element;
}

/**
 * @param {string} selector
 * @param {ParentNode} [parent]
 * @returns {HTMLElement[]}
 */
export function findAll(selector, parent = document) {
  return [...parent.querySelectorAll(selector)].filter((element) => element instanceof HTMLElement);
}

/**
 * Keeps the reader's place while the text changes its layout.
 * @param {Element | undefined} anchor
 * @returns {() => void} Scrolls the anchor back to where it is now.
 */
export function markPlace(anchor) {
  if (!anchor || !window.scrollY) {
    return () => {};
  }

  const { top } = anchor.getBoundingClientRect();
  return () => window.scrollBy(0, anchor.getBoundingClientRect().top - top);
}

/**
 * Handles a form's submission in the page.
 * @param {(fields: Record<string, string>) => unknown} action
 * @returns {(event: SubmitEvent & { currentTarget: HTMLFormElement }) => void}
 */
export function onSubmit(action) {
  return (event) => {
    event.preventDefault();
    const fields = [...new FormData(event.currentTarget)].map(([name, value]) => [name, String(value).trim()]);
    action(Object.fromEntries(fields));
  };
}
