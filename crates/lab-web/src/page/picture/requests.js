// The lane from which the learner sends requests, and the arrow to the task that answered.

import { html, nothing } from "lit-html";
import { repeat } from "lit-html/directives/repeat.js";

import { columnOf, findTask, lanesOf, rowOf, taskName } from "./parts.js";

/** @import { Context, Picture, Route, Service } from "./types.js" */

/** @param {Context} context */
export function requestLane(context) {
  const { picture, ui } = context;
  if (!picture.layers.includes("requests")) {
    return nothing;
  }

  const services = picture.layers.includes("networks") ? picture.services.filter(({ kind }) => kind !== "container") : [];
  const published = publishedRoutes(picture);
  const clients = [...(published.size > 0 ? [""] : []), ...services.map(({ name }) => name)];
  const connected = services.find((service) => peerOf(service, services));
  const from = clients.find((name) => name === ui.from) ?? connected?.name ?? clients[0];
  if (from === undefined) {
    return nothing;
  }

  const client = services.find(({ name }) => name === from);
  /** @type {Map<string, Route>} */
  const routes = client ? new Map(services.map(({ name }) => [name, { from, to: name }])) : published;
  const peer = client && peerOf(client, services);
  const wanted = routes.has(ui.to ?? "") ? ui.to : peer?.name;
  const [to, route] = [...routes].find(([label]) => label === wanted) ?? [...routes][0];
  const sendAt = (/** @type {string} */ node) => {
    context.setUi({ from, to, selected: undefined });
    context.send({ do: "picture", action: "send", node, route });
  };

  return html`<div class="pic-lane pic-requests" style="--pic-row: ${rowOf(0)}">
    <div class="pic-heading">
      ${services.length > 0 ? html`From ${choice(context, "from", clients, from)}` : "Request"} to ${choice(context, "to", [...routes.keys()], to)}
    </div>
    ${picture.nodes.map(({ name }) => sendButton(context, name, client, sendAt))}
  </div>`;
}

/**
 * Returns another service on one of a service's networks.
 * @param {Service} service
 * @param {Service[]} services
 */
function peerOf(service, services) {
  return services.find((other) => other !== service && other.networks.some((name) => service.networks.includes(name)));
}

/**
 * Returns the published TCP ports by label.
 * @param {Picture} picture
 */
function publishedRoutes(picture) {
  /** @type {Map<string, Route>} */
  const routes = new Map();
  for (const { name, ports } of picture.services) {
    for (const { published } of ports.filter((port) => port.protocol === "tcp")) {
      routes.set(`${name} :${published}`, { port: published });
    }
  }
  return routes;
}

/**
 * @param {Context} context
 * @param {"from" | "to"} field
 * @param {string[]} values
 * @param {string} chosen
 */
function choice({ setUi, send }, field, values, chosen) {
  const onChange = (/** @type {{ target: HTMLSelectElement }} */ { target }) => {
    setUi({ [field]: target.value });
    send({ do: "picture", action: "clear" });
  };

  return html`<select aria-label="Send requests ${field}" @change=${onChange}>
    ${repeat(values, (value) => value, (value) => html`<option value=${value} .selected=${value === chosen}>${value || "(outside)"}</option>`)}
  </select>`;
}

/**
 * @param {Context} context
 * @param {string} node
 * @param {Service | undefined} client
 * @param {(node: string) => void} sendAt
 */
function sendButton({ picture, trace, isDense }, node, client, sendAt) {
  if (client && !client.tasks.some((task) => task.node === node && task.state === "running")) {
    return nothing;
  }

  const label = client ? `Send a request from ${client.name} on ${node}` : `Send a request to ${node}`;
  const look = trace?.error ? "pic-failed" : "pic-entered";
  return html`<div class="pic-cell" style="grid-column: ${columnOf(picture, node)}">
    <button type="button" class="pic-item pic-send ${trace?.node === node ? look : ""}" tabindex="-1" aria-label=${label} title=${label}
      @click=${() => sendAt(node)}>${isDense ? "↓" : "Send"}</button>
  </div>`;
}

/**
 * Renders the path from the node where the request entered to the cell of the task that answered.
 * @param {Context} context
 */
export function requestArrow(context) {
  const { picture, trace } = context;
  const answered = findTask(picture, trace?.task);
  if (!trace || !answered) {
    return nothing;
  }

  const from = columnOf(picture, trace.node);
  const to = columnOf(picture, answered.task.node);
  const span = Math.abs(to - from) + 1;
  const lane = lanesOf(context).indexOf(answered.service) + 1;
  const style = `grid-area: ${rowOf(0) + 1} / ${Math.min(from, to)} / ${rowOf(lane)} / span ${span}; --pic-span: ${span}`;

  // The key gives each request a new element, which restarts the animation.
  return repeat([trace.number], (number) => number, () => html`<div class="pic-arrow ${to < from ? "pic-leftward" : ""}" style=${style}></div>`);
}

/**
 * Describes the latest request in a sentence.
 * @param {Context} context
 */
export function requestResult({ picture, trace }) {
  if (!trace) {
    return undefined;
  }

  const { route, node, status, error } = trace;
  const start = "port" in route
    ? html`Request ${trace.number} went to <b>${node}:${route.port}</b>`
    : html`Request ${trace.number} went from <b>${route.from} on ${node}</b> to ${route.to}`;
  if (error) {
    return html`<span class="pic-result pic-fail">${start}, and failed: ${error}</span>`;
  }
  if (!status) {
    return html`<span class="pic-result">${start}. Waiting for a response…</span>`;
  }

  const answered = findTask(picture, trace.task);
  const unknown = trace.task ? "a task that has since stopped" : "a task that didn't identify itself";
  return html`<span class="pic-result ${status >= 400 ? "pic-fail" : ""}">${start}, and
    <b>${answered ? taskName(answered.service, answered.task) : unknown}</b> answered with status ${status}.</span>`;
}
