// The picture of the cluster: a grid with a column for each node and a lane for each service, volume and secret.
// It's a pure function of the board. CSS lays out everything, so nothing is measured and nothing runs while the lab is idle.

import { html, nothing } from "lit-html";
import { repeat } from "lit-html/directives/repeat.js";

import { detailsView } from "./details.js";
import { onKeyDown } from "./keyboard.js";
import { networkTag, serviceLane, storeLane } from "./lanes.js";
import { lanesOf, nodeWords, rowOf, selectable, watchedLook } from "./parts.js";
import { plotsView } from "./plots.js";
import { requestArrow, requestLane, requestResult } from "./requests.js";

/** @import { Context, Node, Props } from "./types.js" */
/** @typedef {import("./types.js").Picture} Picture */
/** @typedef {import("./types.js").PictureUi} PictureUi */

/** With more nodes than this, columns are narrow and show counts instead of tasks. */
const MAX_WIDE_NODES = 10;

/** @param {Props} props */
export function pictureView(props) {
  const { picture, board } = props;
  /** @type {Context} */
  const context = {
    ...props,
    trace: board["picture:request"] ?? undefined,
    charts: board["picture:plots"] ?? [],
    token: board["picture:token"] ?? undefined,
    isDense: picture.nodes.length > MAX_WIDE_NODES,
  };
  const { nodes } = picture;
  const lanes = lanesOf(context);
  // The requests' lane and services' notes take their share of the height too.
  const extras = (picture.layers.includes("requests") ? 1.5 : 0) + picture.services.filter(({ tasks }) => tasks.some((task) => task.reason)).length;
  const style = `--pic-nodes: ${nodes.length}; --pic-rows: ${rowOf(lanes.length) + 1}; --pic-lanes: ${lanes.length + extras || 1}`;

  return html`
    <div class="pic-root" @keydown=${(/** @type {KeyboardEvent} */ event) => onKeyDown(event, context)}>
      <div class="pic-main" role="toolbar" aria-label="Nodes, services and tasks. Use the arrow keys to move.">
        <div class="pic-grid ${context.isDense ? "pic-dense" : ""}" style=${style}>
          <div class="pic-corner ${watchedLook(context, "quorum")}">${quorumView(picture)}</div>
          ${repeat(nodes, (node) => node.name, (node, index) => nodeColumn(context, node, index))}
          ${requestLane(context)} ${requestArrow(context)}
          ${repeat(lanes, ({ kind, name }) => `${kind} ${name}`, (item, index) =>
            "tasks" in item ? serviceLane(context, item, index + 1) : storeLane(context, item, index + 1))}
          ${lanes.length === 0 ? html`<div class="pic-empty">No services yet</div>` : nothing}
        </div>
        ${plotsView(context)}
      </div>
      <div class="pic-foot" aria-live="polite">${detailsView(context) ?? statusView(context)}</div>
    </div>`;
}

/**
 * @param {Context} context
 * @param {Node} node
 * @param {number} index
 */
function nodeColumn(context, node, index) {
  const style = `grid-column: ${index + 2}`;
  const isBroken = ["off", "frozen", "down", "unreachable"].includes(node.state ?? "");
  const isOutside = isOutsideSwarm(context.picture, node);
  const look = `pic-role-${node.role ?? (isOutside ? "outside" : "none")} ${isBroken ? "pic-broken" : ""} ${watchedLook(context, `node ${node.name}`)}`;
  const isClosed = node.availability || ["off", "frozen", "hidden"].includes(node.state ?? "");
  const startsSide = index > 0 && context.picture.nodes[index - 1].side !== node.side;

  const words = [...nodeWords(node), ...(isOutside ? ["not joined"] : [])];
  const shown = words.length > 1 && node.role !== "leader" ? words.filter((word) => word !== node.role) : words;
  const label = [...new Set([node.name, ...shown, ...node.labels, ...words])].join(", ");
  const heading = html`<b>${node.name}</b> <span class="pic-role">${node.role === "leader" ? "★ " : ""}${shown.join(", ")}</span>
    ${node.labels.map((text) => html`<span class="pic-label">${text}</span> `)}`;

  return html`
    <div class="pic-column ${look} ${isClosed ? "pic-closed" : ""}" style=${style}></div>
    ${startsSide ? html`<div class="pic-partition" style=${style}></div>` : nothing}
    ${selectable(context, { kind: "node", name: node.name }, { look: `pic-node ${look}`, label, style, isEntry: index === 0 }, heading)}`;
}

/**
 * Returns whether the managers answer, and don't list this node.
 * @param {Picture} picture
 * @param {Node} node
 */
function isOutsideSwarm({ quorum }, node) {
  return Boolean(quorum?.answers) && !node.role && node.state !== "hidden";
}

/** @param {Picture} picture */
function quorumView(picture) {
  const { quorum, nodes } = picture;
  const members = nodes.filter((node) => !isOutsideSwarm(picture, node)).length;
  const size = html`<span>${members < nodes.length ? `${members} of ` : ""}${nodes.length} ${nodes.length === 1 ? "node" : "nodes"}</span>`;
  if (!quorum) {
    return html`<b>${nodes.some((node) => node.state === "hidden") ? "Swarm" : "No swarm"}</b> ${size}`;
  }

  const { answers, managers, reachable } = quorum;
  if (managers === 0) {
    return html`<b class="pic-wait">No manager answers</b> ${size}`;
  }

  const needed = Math.floor(managers / 2) + 1;
  const count = html`<span>${reachable} of ${managers} managers, ${needed} needed</span>`;
  if (reachable < needed) {
    return html`<b class="pic-fail">No quorum</b> ${count}`;
  }
  if (!answers) {
    return html`<b class="pic-wait">No leader answers</b> ${count}`;
  }
  return managers === 1 ? html`<b>Swarm</b> ${size}` : html`<b class="pic-good">Quorum</b> ${count}`;
}

/**
 * Renders the line below the grid while nothing is selected.
 * @param {Context} context
 */
function statusView(context) {
  const { error, faults, quorum, riddles, more, networks, services } = context.picture;
  const exercises = riddles.length === 1 ? `“${riddles[0]}”` : `${riddles.length} exercises`;
  const unused = networks.filter(({ name }) => services.every((service) => !service.networks.includes(name)));

  const notes = [
    requestResult(context),
    error && html`<span class="pic-fail">${error}</span>`,
    ...faults.map((fault) => html`<span class="pic-fail">${fault}</span>`),
    quorum && !quorum.answers && html`<span>The desired state is unknown. Striped tasks are the containers that still run.</span>`,
    riddles.length > 0 && html`<span>Some details are hidden until you solve ${exercises}.</span>`,
    more > 0 && html`<span>${more} more objects aren't shown.</span>`,
    unused.length > 0 && html`<span>Other networks: ${unused.map(({ name }) => html`${networkTag(context, name)} `)}</span>`,
  ].filter(Boolean);
  return notes.length > 0 ? notes : html`<span>Select anything to see the command that inspects it.</span>`;
}
