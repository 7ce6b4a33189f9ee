// What the picture's modules share: selectable objects, colours, names and positions in the grid.

import { html, nothing } from "lit-html";

/** @import { Context, Node, Picture, Selection, Service, Store, Task } from "./types.js" */

/** Hues in OKLCH. Red means failure and amber means waiting, so neither is among them. */
const HUES = [255, 155, 305, 205, 120, 280];

/**
 * Renders an object that shows its details when clicked. Arrow keys reach it, and Tab only if it's the entry.
 * @param {Context} context
 * @param {Selection} selection
 * @param {{ look: string, label?: string, style?: string, isEntry?: boolean }} options
 * @param {unknown} content
 */
export function selectable({ ui, setUi }, selection, { look, label, style, isEntry }, content) {
  const { selected } = ui;
  const isSelected = selected?.kind === selection.kind && selected.name === selection.name && selected.node === selection.node;

  return html`<button type="button" class="pic-item ${look}" style=${style ?? nothing} tabindex=${isEntry ? 0 : -1}
    aria-pressed=${isSelected} aria-label=${label ?? nothing} title=${label ?? nothing}
    @click=${() => setUi({ selected: isSelected ? undefined : selection })}>${content}</button>`;
}

/**
 * Returns the class that highlights an object, if the text points at it.
 * @param {Context} context
 * @param {string} object Its kind and name.
 */
export function watchedLook({ watched }, object) {
  return watched.includes(object) ? "pic-watched" : "";
}

/**
 * Returns the style that colours an item of a list.
 * @param {number} index
 */
export function hue(index) {
  return `--pic-hue: ${HUES[index % HUES.length]}`;
}

/**
 * Returns the style that colours a name, whatever else comes and goes. Consecutive versions get different colours.
 * @param {string} name
 */
export function hueOf(name) {
  return hue([...name].reduce((sum, letter) => sum + letter.charCodeAt(0), 1));
}

/**
 * Returns a node's grid column. The rows' headings are in column 1.
 * @param {Picture} picture
 * @param {string | undefined} node
 */
export function columnOf(picture, node) {
  return picture.nodes.findIndex(({ name }) => name === node) + 2;
}

/**
 * Returns what each lane shows. A volume, secret or config follows the first service that mounts it. A request's destination
 * comes first, so that the arrow doesn't seem to pass through other services' tasks.
 * @param {Context} context
 * @returns {(Service | Store)[]}
 */
export function lanesOf({ picture: { services, stores }, trace }) {
  const route = trace?.route;
  const destinations = services.filter(({ name, ports }) =>
    route && ("to" in route ? route.to === name : ports.some((port) => port.published === route.port)));

  const mountedBy = (/** @type {string} */ name) => stores.filter(({ holders }) => holders.some(({ users }) => users.includes(name)));
  const used = [...destinations, ...services].flatMap((service) => [service, ...mountedBy(service.name)]);
  return [...new Set([...used, ...stores])];
}

/**
 * Returns the grid row of a lane's cells. Lane 0 is for requests, and the services and stores follow. Each lane also has a
 * row above, for its heading on a phone, and one below, for notes.
 * @param {number} lane
 */
export function rowOf(lane) {
  return 3 * lane + 3;
}

/**
 * @param {Picture} picture
 * @param {string | undefined} id
 */
export function findTask(picture, id) {
  for (const service of picture.services) {
    const task = service.tasks.find((found) => found.id === id);
    if (task) {
      return { service, task };
    }
  }
  return undefined;
}

/**
 * Returns a name such as "web.2 on worker1".
 * @param {Service} service
 * @param {Task} task
 */
export function taskName(service, task) {
  const name = slotName(service, task);
  return task.node ? `${name} on ${task.node}` : name;
}

/**
 * Returns a name such as "web.2".
 * @param {Service} service
 * @param {Task} task
 */
export function slotName(service, task) {
  return task.slot ? `${service.name}.${task.slot}` : service.name;
}

/** @param {Task} task */
export function hasFailed(task) {
  return ["failed", "rejected", "lost"].includes(task.state);
}

/**
 * Returns the words for a node's role and condition.
 * @param {Node} node
 */
export function nodeWords(node) {
  const state = node.state === "off" ? "powered off" : node.state;
  return [node.role, state, node.availability].filter((word) => word !== undefined);
}
