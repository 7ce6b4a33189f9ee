// The grid's lanes: a service with its tasks, or a volume, secret or config with the nodes that hold it.

import { html, nothing } from "lit-html";
import { repeat } from "lit-html/directives/repeat.js";

import { columnOf, hasFailed, hue, hueOf, rowOf, selectable, slotName, watchedLook } from "./parts.js";
import { portLink } from "./ports.js";

/** @import { Context, Holder, Selection, Service, Store, Task } from "./types.js" */

/** More tasks of one service on one node are drawn as a count. */
const MAX_TASKS_PER_CELL = 12;
/** About how many characters fit across the nodes in a pane of the default size. */
const LANE_CHARS = 76;

/** @type {Record<string, string>} */
const UPDATES = {
  paused: "update paused",
  rollback_started: "rolling back",
  rollback_paused: "rollback paused",
  rollback_completed: "rolled back",
};

/**
 * @param {Context} context
 * @param {Service} service
 * @param {number} lane
 */
export function serviceLane(context, service, lane) {
  const { picture, ui } = context;
  const isOnSelectedNetwork = ui.selected?.kind === "network" && service.networks.includes(ui.selected.name);
  const cells = picture.nodes.map(({ name }, index) => {
    const tasks = service.tasks.filter((task) => task.node === name);
    return tasks.length > 0 ? html`<div class="pic-cell" style="grid-column: ${index + 2}">${tasksView(context, service, tasks)}</div>` : nothing;
  });

  return html`<div class="pic-lane ${fitsNames(context, service) ? "pic-named" : ""}" style="--pic-row: ${rowOf(lane)}; ${hueOf(service.name)}">
    <div class="pic-rule ${isOnSelectedNetwork ? "pic-lit" : ""} ${watchedLook(context, `service ${service.name}`)}"></div>
    ${serviceHeading(context, service)} ${cells} ${notesView(context, service)}
  </div>`;
}

/**
 * Estimates whether a lane has room to write "web.2" on its tasks instead of "2".
 * @param {Context} context
 * @param {Service} service
 */
function fitsNames({ picture, charts }, service) {
  const counts = picture.nodes.map(({ name }) => service.tasks.filter((task) => task.node === name).length);
  const hasSuffix = picture.layers.includes("versions") || service.tasks.some((task) => hasFailed(task) || task.outdated || task.state === "exited");
  const chars = nameInStack(service).length + (hasSuffix ? 10 : 4);
  return charts.length === 0 && Math.max(...counts) * chars * picture.nodes.length <= LANE_CHARS;
}

/** @param {Service} service */
function nameInStack({ name, kind }) {
  return kind === "container" ? name : name.slice(name.indexOf("_") + 1);
}

/**
 * @param {Context} context
 * @param {Service} service
 */
function serviceHeading(context, service) {
  const { name, kind, actual, desired, update, version } = service;
  const isShort = desired !== undefined && actual !== desired;
  const count = kind === "container" || actual === undefined ? nothing : `${actual}/${desired ?? "?"}`;
  const content = html`<b>${name}</b> <span class="pic-count ${isShort ? "pic-wait" : ""}">${count}</span>
    ${service.riddle ? html`<span class="pic-riddle" role="img" aria-label="details hidden">?</span>` : nothing}`;
  const hasOtherVersions = service.tasks.some((task) => task.version && task.version !== version);
  const goal = hasOtherVersions && (update === "updating" || update === "rollback_started") ? ` to ${version}` : "";

  return html`<div class="pic-heading">
    ${selectable(context, selectionOf(service), { look: "pic-name" }, content)}
    ${kind === "replicated" ? nothing : html`<span class="pic-kind">${kind}</span>`}
    ${service.ports.map((port) => portLink(context, service, port))}
    ${service.networks.map((network) => networkTag(context, network))}
    ${update ? html`<span class="pic-kind ${update.endsWith("paused") ? "pic-fail" : "pic-wait"}">${UPDATES[update] ?? update}${goal}</span>` : nothing}
  </div>`;
}

/**
 * @param {Service} service
 * @param {string} [node]
 * @returns {Selection}
 */
function selectionOf({ kind, name }, node) {
  return { kind: kind === "container" ? kind : "service", name, node };
}

/**
 * Renders the tasks that have no node yet, and the reason why tasks wait or fail.
 * @param {Context} context
 * @param {Service} service
 */
function notesView(context, service) {
  const waiting = service.tasks.filter((task) => !task.node);
  const explained = service.tasks.find((task) => task.reason) ?? waiting[0];
  if (!explained && service.more === 0) {
    return nothing;
  }

  const words = [explained?.state, explained?.reason].filter(Boolean).join(": ");
  return html`<div class="pic-note ${waiting.length === service.tasks.length ? "pic-alone" : ""}">
    ${waiting.length > 0 ? tasksView(context, service, waiting) : nothing}
    <span class="pic-reason ${explained && hasFailed(explained) ? "pic-fail" : "pic-wait"}" title=${words}>${words}</span>
    ${service.more > 0 ? html`<span>${service.more} more tasks</span>` : nothing}
  </div>`;
}

/**
 * Renders a service's tasks on one node.
 * @param {Context} context
 * @param {Service} service
 * @param {Task[]} tasks
 */
function tasksView(context, service, tasks) {
  if (!context.isDense && tasks.length <= MAX_TASKS_PER_CELL) {
    return repeat(tasks, (task) => task.id, (task) => taskView(context, service, task));
  }

  const worst = tasks.find(hasFailed) ?? tasks.find((task) => task.state !== "running") ?? tasks[0];
  const label = `${service.name} on ${worst.node ?? "no node"}: ${tasks.length} ${tasks.length === 1 ? "task" : "tasks"}`;
  const content = context.isDense ? tasks.length : `${tasks.length} tasks`;
  return selectable(context, selectionOf(service, worst.node), { look: `pic-task ${lookOf(service, worst)}`, label }, content);
}

/**
 * @param {Context} context
 * @param {Service} service
 * @param {Task} task
 */
function taskView(context, service, task) {
  const { picture, trace } = context;
  const version = task.version ?? service.version;
  const shownVersion = picture.layers.includes("versions") ? version : undefined;
  const answers = trace?.tally[task.id];
  const ending = task.state === "complete" ? "✓" : (hasFailed(task) || task.state === "exited") && task.state;
  const isOnlyOlder = task.outdated && !(shownVersion && task.version);
  const suffix = ending || (isOnlyOlder ? "old" : shownVersion);

  // The label starts with the visible text, for those who use voice control.
  const words = [slotName(service, task), suffix, answers && `${answers} answered`, task.state, task.node && `on ${task.node}`];
  const part = [trace?.task === task.id && "pic-answered", trace?.client === task.id && "pic-client"];
  const options = {
    look: ["pic-task", lookOf(service, task), ...part].filter(Boolean).join(" "),
    label: [...new Set(words)].filter(Boolean).join(", "),
    style: shownVersion && hueOf(shownVersion),
  };

  const shortName = nameInStack(service);
  const name = task.slot ? html`<span class="pic-prefix">${shortName}.</span>${task.slot}` : html`<span class="pic-whole">${shortName}</span>`;

  return selectable(context, { kind: "task", name: task.id }, options, html`${name}
    ${suffix ? html`<span class="pic-suffix">${suffix}</span>` : nothing}
    ${answers ? html`<span class="pic-tally">${answers}</span>` : nothing}`);
}

/**
 * @param {Service} service
 * @param {Task} task
 */
function lookOf(service, task) {
  if (hasFailed(task)) {
    return "pic-failed";
  }
  if (task.container && service.kind !== "container") {
    return "pic-unreported";
  }
  if (task.state === "exited") {
    return "pic-grey";
  }
  return task.state === "running" || task.state === "complete" ? "" : "pic-changing";
}

/**
 * @param {Context} context
 * @param {string} name
 */
export function networkTag(context, name) {
  const index = context.picture.networks.findIndex((network) => network.name === name);
  const options = { look: "pic-network", label: `network ${name}`, style: hue(Math.max(index, 0)) };
  return selectable(context, { kind: "network", name }, options, name);
}

/**
 * @param {Context} context
 * @param {Store} store
 * @param {number} lane
 */
export function storeLane(context, store, lane) {
  const { kind, name } = store;
  return html`<div class="pic-lane" style="--pic-row: ${rowOf(lane)}">
    <div class="pic-rule ${watchedLook(context, `${kind} ${name}`)}"></div>
    <div class="pic-heading">
      ${selectable(context, { kind, name }, { look: "pic-name", label: `${kind} ${name}` }, html`${icon(store)}<b>${name}</b>`)}
      <span class="pic-kind">${kind}</span>
    </div>
    ${store.holders.map((holder) => holderView(context, store, holder))}
  </div>`;
}

/**
 * @param {Context} context
 * @param {Store} store
 * @param {Holder} holder
 */
function holderView(context, store, { node, users }) {
  const { kind, name } = store;
  const words = users.join(", ") || (kind === "volume" ? "on disk" : "Raft log");
  const options = {
    look: `pic-holder ${users.length > 0 ? "" : "pic-grey"}`,
    label: `${kind} ${name} on ${node}: ${words}`,
    style: hueOf(users[0] ?? ""),
  };

  return html`<div class="pic-cell" style="grid-column: ${columnOf(context.picture, node)}">
    ${selectable(context, { kind, name, node }, options, html`${icon(store)}<span>${words}</span>`)}
  </div>`;
}

/** A disk, a padlock and a sheet of paper. */
const ICONS = {
  volume: "M1.5 3a4.5 1.8 0 1 0 9 0a4.5 1.8 0 1 0-9 0v6a4.5 1.8 0 0 0 9 0V3",
  secret: "M2 5.5h8V11H2zM3.8 5.5V3.2a2.2 2.2 0 0 1 4.4 0v2.3",
  config: "M2 1h5l3 3v7H2zM4 6h4M4 8.5h4",
};

/** @param {Store} store */
function icon({ kind }) {
  return html`<svg class="pic-icon" viewBox="0 0 12 12" aria-hidden="true"><path d=${ICONS[kind]} /></svg>`;
}
