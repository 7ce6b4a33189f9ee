// Keyboard control. The grid is one tab stop: Left and Right visit every object in order, and Up and Down change the lane.

/** @import { Context } from "./types.js" */

/**
 * @param {KeyboardEvent} event
 * @param {Context} context
 */
export function onKeyDown(event, context) {
  if (event.key === "Escape" && context.ui.selected) {
    event.stopPropagation();
    deselect(event, context);
    return;
  }

  const items = itemsAround(event);
  const index = items.findIndex((item) => item === event.target);
  const next = index < 0 || event.altKey || event.metaKey ? undefined : neighbour(items, index, event.key);
  if (next) {
    event.preventDefault();
    next.focus();
  }
}

/**
 * Closes the details, and returns the focus to their object.
 * @param {Event} event
 * @param {Context} context
 */
export function deselect(event, { setUi }) {
  itemsAround(event).find((item) => item.getAttribute("aria-pressed") === "true")?.focus();
  setUi({ selected: undefined });
}

/** @param {Event} event */
function itemsAround(event) {
  const root = /** @type {Element} */ (event.target).closest(".pic-root");
  return /** @type {HTMLElement[]} */ ([...(root?.querySelectorAll(".pic-item") ?? [])]);
}

/**
 * @param {HTMLElement[]} items
 * @param {number} index
 * @param {string} key
 */
function neighbour(items, index, key) {
  const item = items[index];
  switch (key) {
    case "ArrowLeft": return items[index - 1];
    case "ArrowRight": return items[index + 1];
    case "ArrowUp": return nearestInNextLane(item, items.slice(0, index).reverse());
    case "ArrowDown": return nearestInNextLane(item, items.slice(index));
    case "Home": return items[0];
    case "End": return items.at(-1);
    default: return undefined;
  }
}

/**
 * @param {HTMLElement} item
 * @param {HTMLElement[]} ahead The items in the direction of travel.
 */
function nearestInNextLane(item, ahead) {
  const lane = ahead.map(laneOf).find((other) => other !== laneOf(item));
  const candidates = ahead.filter((other) => laneOf(other) === lane);
  const x = centreOf(item);
  return candidates.sort((a, b) => Math.abs(centreOf(a) - x) - Math.abs(centreOf(b) - x))[0];
}

/** @param {HTMLElement} item */
function laneOf(item) {
  return item.closest(".pic-lane, .pic-grid, .pic-plot, .pic-root");
}

/** @param {HTMLElement} item */
function centreOf(item) {
  const { left, width } = item.getBoundingClientRect();
  return left + width / 2;
}
