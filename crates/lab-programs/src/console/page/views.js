// The console's views. Each is built once when it is opened, and then updated in place.

import { changeNode, changeService, createService } from "./changes.js";
import { redraw, standing, swarm } from "./console.js";
import { make } from "./elements.js";
import { keep, mark, say } from "./keep.js";

const ENDED = new Set(["complete", "shutdown", "failed", "rejected", "orphaned", "remove"]);
/// How long a failed task stays visible on its node, in milliseconds.
const SEEN = 15000;
const LINES = 1000;

const heading = (text) => make("h2", { tabindex: "-1", text });
const entries = (map) => [...map.entries()];
// Sort numerically, so that shop.2 comes before shop.10.
const order = new Intl.Collator(undefined, { numeric: true }).compare;
const byName = (of) => ([a], [b]) => order(of(a), of(b));

const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium" });
const calendar = new Intl.DateTimeFormat(undefined, { dateStyle: "short", timeStyle: "medium" });

function when(at) {
  const date = new Date(typeof at === "number" ? at * 1000 : at);
  if (Number.isNaN(date.getTime())) {
    return "";
  }
  return (date.toDateString() === new Date().toDateString() ? clock : calendar).format(date);
}

const bytes = (count) => `${(count / 2 ** 30).toFixed(1)} GiB`;
const count = (number, one) => `${number} ${one}${number === 1 ? "" : "s"}`;
const nodeName = (id) => swarm.node.get(id)?.name || "";
const serviceName = (id) => swarm.service.get(id)?.name || "removed service";
const taskName = (task) => `${serviceName(task.service)}${task.slot ? `.${task.slot}` : ""}`;

// Returns the hue that identifies a service in addition to its name.
function hue(name) {
  const number = [...name].reduce((sum, letter) => (sum * 31 + letter.codePointAt(0)) % 9973, 7);
  // Step by the golden ratio, so that similar names get very different hues. Red is left out, because it means failure.
  return 70 + (Math.round(number * 84.03) % 220);
}

/// Creates a table. Each column has a title and a function that maps an item to text or to `{ text, href, state, more }`.
function table(label, columns) {
  const body = make("tbody");
  const head = columns.map(([title, , kind]) => make("th", { scope: "col", class: kind, text: title }));
  const element = make("table", { "aria-label": label }, make("thead", null, make("tr", null, ...head)), body);
  const row = () => make("tr", null, ...columns.map(([, , kind]) => make("td", { class: kind }, make("span"))));
  const draw = (items) => {
    keep(body, items, row, (tr, item, key) => columns.forEach(([, show], at) => fill(tr.children[at], show(item, key))));
    mark(element, "hidden", items.length === 0 && "");
  };
  return { element, draw };
}

function fill(cell, shown) {
  const { text, href, state, more } = typeof shown === "object" && shown ? shown : { text: shown };
  let first = cell.firstElementChild;
  if (Boolean(href) !== (first.localName === "a")) {
    first.replaceWith(make(href ? "a" : "span"));
    first = cell.firstElementChild;
  }
  say(first, text);
  mark(first, "href", href);
  mark(first, "data-state", state);
  if (more || cell.children[1]) {
    say(cell.children[1] || cell.appendChild(make("small")), more);
  }
}

/// Creates a list of name-value pairs.
function facts() {
  const element = make("dl");
  const draw = (pairs) => {
    const there = pairs.filter(([, value]) => value !== "" && value !== null && value !== undefined);
    const one = () => make("div", null, make("dt"), make("dd"));
    keep(element, there.map(([name, value]) => [name, value]), one, (div, value, name) => {
      say(div.children[0], name);
      say(div.children[1], value);
    });
  };
  return { element, draw };
}

const labels = (all) => Object.entries(all || {}).map(([name, value]) => (value ? `${name}=${value}` : name)).join("\n");

function standingOf(node) {
  const role = node.role === "manager" ? (node.leader ? "manager, leader" : "manager") : "worker";
  return [role, { drain: "drained", pause: "paused" }[node.availability], node.state !== "ready" && node.state].filter(Boolean).join(", ");
}

/// Creates the list of services that run fewer replicas than they should, each with the latest reason.
function shortfalls() {
  const element = make("ul", { class: "shortfalls", "aria-label": "Services that lack replicas" });
  const row = (service, id) => make("li", null, make("a", { href: `#service/${id}` }), make("span"), make("small"));

  const draw = () => {
    const lacking = entries(swarm.service).filter(([id, service]) => {
      const { now, wanted } = standing(id, service);
      return now < wanted && !service.mode.endsWith("Job");
    });
    mark(element, "hidden", lacking.length === 0 && "");

    keep(element, lacking.sort(byName(serviceName)), row, (li, service, id) => {
      const { now, wanted } = standing(id, service);
      const explained = [...swarm.task.values()].filter((task) => task.service === id && task.why);
      const [latest] = explained.sort((a, b) => Date.parse(b.at) - Date.parse(a.at));
      say(li.children[0], service.name);
      say(li.children[1], ` runs ${now} of ${count(wanted, "replica")} `);
      say(li.children[2], latest?.why || "");
    });
  };
  return { element, draw };
}

function nodes() {
  const short = shortfalls();
  const summary = make("p", { class: "soft" });
  const grid = make("div", { class: "nodes" });
  const card = (node, id) => {
    const name = id ? make("a", { href: `#node/${id}` }) : make("span");
    return make("section", { class: "node" }, make("h3", null, name, make("small")), make("ul"));
  };
  // Clicking a task is only a shortcut. Keyboard users reach the service from the Services page.
  const chip = () => make("li", { class: "task" });
  grid.addEventListener("click", (event) => {
    const service = event.target.closest?.(".task")?.dataset.service;
    if (service) {
      location.hash = `service/${service}`;
    }
  });
  const draw = () => {
    short.draw();
    const now = performance.now();
    const there = new Map(entries(swarm.node).map(([id]) => [id, []]));
    const waiting = [];
    let running = 0;
    let fresh = false;
    swarm.task.forEach((task, id) => {
      const failed = task.seen && now - task.seen < SEEN;
      fresh ||= failed;
      if (!ENDED.has(task.state) || failed) {
        running += task.state === "running" ? 1 : 0;
        (there.get(task.node) || waiting).push([id, task]);
      }
    });
    if (fresh) {
      setTimeout(redraw, 1000);
    }
    const sorted = entries(swarm.node).sort((a, b) => (a[1].role === b[1].role ? byName((id) => nodeName(id))(a, b) : a[1].role === "manager" ? -1 : 1));
    const lacking = { name: "No node yet", why: waiting.map(([, task]) => task.why).find(Boolean) || "waiting to be scheduled" };
    const cards = waiting.length > 0 ? [["", lacking], ...sorted] : sorted;
    const down = sorted.filter(([, node]) => node.state !== "ready").length;
    say(summary, sorted.length === 0 ? "Loading…" : `${count(sorted.length, "node")}, ${count(swarm.service.size, "service")}, ${count(running, "running task")}${down ? `; ${count(down, "node")} not ready` : ""}`);
    keep(grid, cards, card, (section, node, id) => {
      const [name, about] = section.firstElementChild.children;
      say(name, node.name);
      say(about, id ? standingOf(node) : node.why);
      mark(section, "data-state", id ? node.state : "waiting");
      const tasks = (id ? there.get(id) : waiting).map((one) => [taskName(one[1]), one]);
      tasks.sort((a, b) => order(a[0], b[0]));
      keep(section.lastElementChild, tasks.map(([name, [task, of]]) => [task, { name, of }]), chip, (li, { name, of }) => {
        if (li.shown !== of || li.called !== name) {
          li.shown = of;
          li.called = name;
          li.style.setProperty("--hue", hue(serviceName(of.service)));
          mark(li, "data-state", stateOf(of));
          mark(li, "data-service", of.service);
          say(li, stateOf(of) === "running" ? name : `${name} ${stateOf(of)}`);
        }
      });
    });
  };
  return { element: make("div", null, heading("Nodes"), summary, short.element, grid), draw, title: () => "Nodes" };
}

const ports = (service) => service.ports.filter((port) => port.published)
  .map((port) => `${port.published} → ${port.target}${port.protocol === "tcp" ? "" : `/${port.protocol}`}${port.host ? " (host mode)" : ""}`).join(", ");

function tasksOf(id, service) {
  const { now, wanted, failed } = standing(id, service);
  return { text: `${now} of ${wanted}`, state: now >= wanted ? "running" : "waiting", more: failed ? `${failed} failed` : "" };
}

const updates = { updating: "updating", paused: "update paused", rollback_started: "rolling back", rollback_paused: "rollback paused", rollback_completed: "rolled back", completed: "updated" };

function services() {
  const all = table("Services", [
    ["Service", (service, id) => ({ text: service.name, href: `#service/${id}` })],
    ["Tasks", (service, id) => tasksOf(id, service)],
    ["Image", (service) => service.image, "wide"],
    ["Ports", ports, "wide"],
    ["Last update", (service) => ({ text: updates[service.update] || "", state: /paused|rollback/.test(service.update) ? "failed" : "", more: when(service.updated) }), "wide"],
  ]);
  const create = swarm.console.changes ? createService() : null;
  const none = make("p", { class: "soft" });
  const draw = () => {
    // Every swarm has a node, so an empty node list means that no data has arrived yet.
    say(none, swarm.service.size > 0 ? "" : swarm.node.size === 0 ? "Loading…" : "No services.");
    all.draw(entries(swarm.service).sort(byName(serviceName)));
  };
  return { element: make("div", null, heading("Services"), all.element, none, create), draw, title: () => "Services" };
}

const columns = {
  task: ["Task", (task) => taskName(task)],
  service: ["Task", (task) => ({ text: taskName(task), href: `#service/${task.service}` })],
  node: ["Node", (task) => (task.node ? { text: nodeName(task.node), href: `#node/${task.node}` } : "")],
  state: ["State", (task) => ({ text: stateOf(task), state: stateOf(task), more: task.why })],
  since: ["Since", (task) => when(task.at)],
  image: ["Image", (task) => task.image, "wide"],
};

// A task that should stop but hasn't yet is shown as "stopping".
function stateOf(task) {
  return ["shutdown", "remove"].includes(task.wanted) && !ENDED.has(task.state) ? "stopping" : task.state;
}

const newest = (a, b) => (a[1].at < b[1].at ? 1 : -1);

/// Creates the tables of current and past tasks.
function taskTables(which, ...names) {
  const all = [...names, columns.state, columns.since, columns.image];
  const now = table("Current tasks", all);
  const before = table("Task history", all);
  const past = make("h3", { text: "Task history" });
  const none = make("p", { class: "soft", text: "No current tasks." });
  const draw = () => {
    const own = entries(swarm.task).filter(([, task]) => which(task));
    const old = own.filter(([, task]) => ENDED.has(task.state)).sort(newest);
    const there = own.filter(([, task]) => !ENDED.has(task.state));
    mark(none, "hidden", there.length > 0 && "");
    now.draw(there.sort((a, b) => order(taskName(a[1]), taskName(b[1]))));
    before.draw(old);
    mark(past, "hidden", old.length === 0 && "");
  };
  return { elements: [now.element, none, past, before.element], draw };
}

function logs(id) {
  const lines = make("div", { class: "logs", role: "log", "aria-live": "off", "aria-label": "Logs", tabindex: "0", hidden: true });
  let source = null;
  let queue = [];
  const flush = () => {
    // Past log lines arrive grouped by task, so sort them by time.
    queue.sort((a, b) => (a.at < b.at ? -1 : a.at > b.at ? 1 : 0));
    const follows = lines.scrollTop + lines.clientHeight > lines.scrollHeight - 30;
    lines.append(...queue.map((line) => {
      const name = swarm.task.has(line.task) ? taskName(swarm.task.get(line.task)) : "";
      return make("p", { class: line.error ? "error" : null }, make("small", { text: `${when(line.at)} ${name} ` }), line.end || line.text);
    }));
    queue = [];
    while (lines.children.length > LINES) {
      lines.firstElementChild.remove();
    }
    if (follows) {
      lines.scrollTop = lines.scrollHeight;
    }
  };
  const close = () => {
    source?.close();
    source = null;
  };
  const button = make("button", { type: "button", "aria-expanded": "false", text: "Show logs" });
  button.addEventListener("click", () => {
    const open = !source;
    lines.hidden = !open;
    button.setAttribute("aria-expanded", open);
    say(button, open ? "Hide logs" : "Show logs");
    if (!open) {
      return close();
    }
    lines.replaceChildren();
    source = new EventSource(`logs?service=${id}`);
    source.onmessage = (message) => {
      const line = JSON.parse(message.data);
      if (line.end) {
        // Otherwise the browser reconnects and fetches the same lines again.
        source?.close();
      }
      if (queue.push(line) === 1) {
        setTimeout(flush, 200);
      } else if (queue.length > LINES) {
        queue.splice(1, 1);
      }
    };
  });
  return { element: make("div", null, button, lines), close };
}

function service(id) {
  const title = heading("");
  const about = facts();
  const tasks = taskTables((task) => task.service === id, columns.task, columns.node);
  const log = logs(id);
  const happened = eventTable();
  const since = make("h3", { text: "Recent events" });
  const change = swarm.console.changes ? changeService(id) : null;
  const gone = make("p", { class: "soft" });
  const draw = () => {
    const it = swarm.service.get(id);
    say(title, it?.name || "Service");
    say(gone, it ? "" : "This service doesn't exist or has been removed.");
    if (it) {
      const { now, wanted } = standing(id, it);
      const networks = it.networks.map((network) => swarm.network.get(network)?.name || network).join(", ");
      about.draw([
        ["Tasks", `${now} of ${wanted}, ${it.mode.replace(/([a-z])J/, "$1 j").toLowerCase()}`], ["Image", it.image], ["Ports", ports(it)],
        ["Networks", networks], ["Created", when(it.created)], ["Changed", when(it.updated)], ["Last update", it.why || updates[it.update]], ["Labels", labels(it.labels)],
      ]);
    }
    change?.draw(it);
    tasks.draw();
    const own = entries(swarm.event).filter(([, event]) => it && event.kind === "service" && event.name === it.name).sort(latest);
    happened.draw(own);
    mark(since, "hidden", own.length === 0 && "");
  };
  const element = make("div", null, title, gone, about.element, change?.element, make("h3", { text: "Tasks" }), ...tasks.elements, since, happened.element, make("h3", { text: "Logs" }), log.element);
  return { element, draw, close: log.close, title: () => title.textContent };
}

function node(id) {
  const title = heading("");
  const about = facts();
  const tasks = taskTables((task) => task.node === id, columns.service);
  const change = swarm.console.changes ? changeNode(id) : null;
  const draw = () => {
    const it = swarm.node.get(id);
    say(title, it?.name || "Node");
    if (it) {
      about.draw([
        ["Role", standingOf(it)], ["Message", it.why], ["Address", it.address], ["Engine", it.engine],
        ["CPUs", it.cpus || ""], ["Memory", it.memory ? bytes(it.memory) : ""], ["Labels", labels(it.labels)],
      ]);
    }
    change?.draw(it);
    tasks.draw();
  };
  return { element: make("div", null, title, about.element, change?.element, make("h3", { text: "Tasks" }), ...tasks.elements), draw, title: () => title.textContent };
}

function networks() {
  const users = (id) => entries(swarm.service).filter(([, service]) => service.networks.some((network) => network === id || network === swarm.network.get(id)?.name));
  const kinds = ["ingress", "internal", "attachable", "encrypted"];
  const all = table("Networks", [
    ["Network", (network) => ({ text: network.name, more: kinds.filter((kind) => network[kind]).join(", ") })],
    ["Services", (_, id) => users(id).map(([, service]) => service.name).sort().join(", ")],
    ["Subnet", (network) => network.subnets.join(", ")],
    ["Driver", (network) => network.driver, "wide"],
  ]);
  const draw = () => all.draw(entries(swarm.network).sort(byName((id) => swarm.network.get(id).name)));
  return { element: make("div", null, heading("Networks"), all.element), draw, title: () => "Networks" };
}

function eventTable() {
  return table("Events", [
    ["Time", (event) => when(event.at)],
    ["Object", (event) => ({ text: `${event.kind} ${event.name}`, more: event.what })],
    ["Action", (event) => ({ text: event.did, state: /die|oom/.test(event.did) ? "failed" : "" })],
  ]);
}

const latest = ([a], [b]) => b - a;

function events() {
  const all = eventTable();
  const hint = make("p", { class: "soft", text: "Events from one manager: swarm-wide changes, and events of that manager's own containers." });
  const draw = () => all.draw(entries(swarm.event).sort(latest));
  return { element: make("div", null, heading("Events"), hint, all.element), draw, title: () => "Events" };
}

export const views = { nodes, services, service, node, networks, events };
