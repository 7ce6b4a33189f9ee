// Describes the selected object, and offers the commands that inspect it.

import { html } from "lit-html";

import { deselect } from "./keyboard.js";
import { findTask, nodeWords, taskName } from "./parts.js";
import { portWords } from "./ports.js";

/** @import { Context, Selection } from "./types.js" */
/** @typedef {{ node: string, line: string }} Command */
/** @typedef {{ title: string, facts: unknown[], commands: Command[] }} Details Facts that are falsy are left out. */
/** @typedef {(context: Context, selection: Selection) => Details | undefined} Describe */

/**
 * Returns `undefined` if nothing is selected, or if the object no longer exists.
 * @param {Context} context
 */
export function detailsView(context) {
  const { selected } = context.ui;
  const details = selected && DESCRIBE[selected.kind](context, selected);
  if (!details) {
    return undefined;
  }

  return html`<div class="pic-details">
    <span><b>${details.title}</b> ${details.facts.filter(Boolean).join(" · ")}</span>
    ${details.commands.map(({ node, line }) => html`
      <button type="button" class="wb-button pic-command" title="Type this command into the terminal of ${node}"
        @click=${() => context.offerCommand(node, line)}><span>${node}$</span> ${line}</button>`)}
    <button type="button" class="pic-close" aria-label="Close the details"
      @click=${(/** @type {Event} */ event) => deselect(event, context)}>✕</button>
  </div>`;
}

/**
 * Builds a command line. Its arguments come from the lab, so they are quoted, and lose the control characters that a
 * terminal would act on.
 * @param {string} node
 * @param {string} start
 * @param {string[]} args
 * @returns {Command}
 */
function command(node, start, ...args) {
  const quoted = args.map((arg) => (/^[\w.:/=-]+$/.test(arg) ? arg : `'${arg.replace(/\p{Cc}/gu, " ").replaceAll("'", "'\\''")}'`));
  return { node, line: [start, ...quoted].join(" ") };
}

/** @type {Describe} */
function describeNode({ picture }, { name }) {
  const node = picture.nodes.find((found) => found.name === name);
  const inspect = node?.id ? command(picture.manager, "docker node inspect --pretty", node.id) : command(name, "docker info");
  return node && { title: name, facts: [...nodeWords(node), ...node.labels], commands: [inspect, command(name, "docker ps")] };
}

/** @type {Describe} */
function describeService({ picture }, { name, node }) {
  const service = picture.services.find((found) => found.name === name && found.kind !== "container");
  const filter = node ? ["--filter", `node=${node}`] : [];
  return service && {
    title: node ? `${name} on ${node}` : name,
    facts: [
      service.version && `version ${service.version}`,
      ...service.ports.map(portWords),
      service.riddle && `details are hidden until you solve “${service.riddle}”`,
    ],
    commands: [command(picture.manager, "docker service ps", ...filter, name), command(picture.manager, "docker service inspect --pretty", name)],
  };
}

/** @type {Describe} */
function describeContainer(context, { name, node }) {
  const row = context.picture.services.find((found) => found.name === name && found.kind === "container");
  const task = row?.tasks.find((found) => !node || found.node === node);
  return task && describeTask(context, { kind: "task", name: task.id });
}

/** @type {Describe} */
function describeTask({ picture }, { name }) {
  const found = findTask(picture, name);
  if (!found) {
    return undefined;
  }

  const { service, task } = found;
  const title = taskName(service, task);
  const version = task.version ?? service.version;
  const state = task.state === "lost" ? "its node is off, and the managers haven't noticed yet" : task.state;
  const facts = [state, task.reason, version && `version ${version}`, task.outdated && "older than the latest update"];

  if (task.container && task.node) {
    facts.push(service.kind === "container" ? "not part of a service" : "out of the managers' reach");
    return { title, facts, commands: [command(task.node, "docker inspect", task.container), command(task.node, "docker logs", task.container)] };
  }
  return { title, facts, commands: [command(picture.manager, "docker inspect", task.id), command(picture.manager, "docker service logs", task.id)] };
}

/** @type {Describe} */
function describeNetwork({ picture }, { name }) {
  const network = picture.networks.find((found) => found.name === name);
  const members = picture.services.filter((service) => service.networks.includes(name)).map((service) => service.name);
  return network && {
    title: name,
    facts: ["network", network.internal && "internal", network.encrypted && "encrypted", members.join(", ")],
    commands: [command(picture.manager, "docker network inspect", name)],
  };
}

/** @type {Describe} */
function describeStore({ picture }, { kind, name, node }) {
  const store = picture.stores.find((found) => found.kind === kind && found.name === name);
  if (!store) {
    return undefined;
  }

  const nodes = store.holders.map((holder) => holder.node);
  if (kind === "volume") {
    const fact = `${nodes.length > 1 ? "separate volumes" : "volume"} on ${nodes.join(", ")}`;
    return { title: name, facts: [fact], commands: [command(node ?? nodes[0], "docker volume inspect", name)] };
  }
  const fact = "managers store it, and send it only to nodes whose tasks mount it";
  return { title: name, facts: [fact], commands: [command(picture.manager, `docker ${kind} inspect --pretty`, name)] };
}

/** @type {Describe} */
function describePlot({ picture, charts }, { name }) {
  const chart = charts.find((found) => found.title === name);
  if (!chart?.query) {
    return undefined;
  }
  const query = command(chart.node ?? picture.manager, "promtool query instant", `http://localhost:${chart.port}`, chart.query);
  return { title: name, facts: ["the last two minutes"], commands: [query] };
}

/** @type {Record<Selection["kind"], Describe>} */
const DESCRIBE = {
  node: describeNode,
  service: describeService,
  container: describeContainer,
  task: describeTask,
  network: describeNetwork,
  volume: describeStore,
  secret: describeStore,
  config: describeStore,
  plot: describePlot,
};
