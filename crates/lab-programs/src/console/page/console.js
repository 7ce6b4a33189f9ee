// The console's entry point. Receives the swarm's state from the server and redraws the open view.

import { mark, say } from "./keep.js";
import { views } from "./views.js";

const find = (id) => document.getElementById(id);

/// The swarm's objects, by kind and ID.
export const swarm = { console: {}, trouble: null, task: new Map(), node: new Map(), service: new Map(), network: new Map(), event: new Map() };

let source = null;
let view = null;
let drawing = false;

function take(parts) {
  counts = null;
  Object.entries(parts).forEach(([name, part]) => {
    const [kind, id] = name.split(/:(.*)/s);
    if (id === undefined) {
      swarm[kind] = part;
    } else if (part === null) {
      swarm[kind].delete(id);
    } else {
      if (kind === "task" && part.state === "failed" && swarm.task.get(id)?.state !== "failed") {
        part.seen = swarm.task.has(id) && performance.now();
      }
      swarm[kind].set(id, part);
    }
  });
}

// The number of tasks in each state, by service. Recomputed after every change.
let counts = null;

function count() {
  counts = new Map();
  swarm.task.forEach((task) => {
    const of = counts.get(task.service) || { running: 0, complete: 0, failed: 0, wanted: 0 };
    counts.set(task.service, of);
    of.running += task.state === "running" && task.wanted === "running" ? 1 : 0;
    of.complete += task.state === "complete" ? 1 : 0;
    of.failed += task.state === "failed" || task.state === "rejected" ? 1 : 0;
    of.wanted += task.wanted === "running" ? 1 : 0;
  });
  return counts;
}

/// Returns a service's current and desired task counts. Without a replica count, desired means desired state "running".
export function standing(id, service) {
  const { running = 0, complete = 0, failed = 0, wanted = 0 } = (counts || count()).get(id) || {};
  return { now: service.mode.endsWith("Job") ? complete : running, wanted: service.wanted ?? wanted, failed };
}

// Announces important changes to screen readers: node states, and services that lose or regain tasks.
const known = new Map();
let news = [];

function listen() {
  const about = (key, name, state, words) => {
    if (known.has(key) && known.get(key) !== state) {
      news.push(`${name} ${words}`);
    }
    known.set(key, state);
  };
  swarm.node.forEach((node, id) => about(id, node.name, node.state, `is ${node.state}`));
  swarm.service.forEach((service, id) => {
    const { now, wanted } = standing(id, service);
    about(id, service.name, now >= wanted, now >= wanted ? "has all its tasks" : `has ${now} of ${wanted} tasks`);
  });
}

setInterval(() => {
  if (news.length > 0) {
    say(find("told"), news.length > 4 ? `${news.length} changes` : news.join(". "));
    news = [];
  }
}, 2000);

function draw() {
  drawing = false;
  const name = swarm.console.name || "Swarm";
  say(find("name"), name);
  say(find("trouble"), swarm.trouble);
  mark(find("trouble"), "hidden", !swarm.trouble && "");
  listen();
  view?.draw();
  document.title = `${view?.title() || "Console"} – ${name}`;
}

export function redraw() {
  if (!drawing) {
    drawing = true;
    requestAnimationFrame(draw);
  }
}

function connect() {
  if (document.hidden) {
    // Disconnect while the page is hidden, to avoid needless load on the managers.
    source?.close();
    source = null;
    return;
  }
  if (source) {
    return;
  }
  source = new EventSource("live");
  let fresh = true;
  source.onopen = () => {
    fresh = true;
    say(find("link"), "live");
    mark(find("link"), "data-state", "running");
  };
  source.onerror = () => {
    say(find("link"), "disconnected, retrying");
    mark(find("link"), "data-state", "failed");
    if (source?.readyState === EventSource.CLOSED) {
      // The browser has stopped retrying, but the console may just be restarting.
      source = null;
      setTimeout(connect, 5000);
    }
  };
  source.onmessage = (message) => {
    if (fresh) {
      // The first message is a full snapshot, so discard the old state.
      Object.values(swarm).forEach((kind) => kind instanceof Map && kind.clear());
      fresh = false;
    }
    take(JSON.parse(message.data));
    if (view) {
      redraw();
    } else {
      // The first view can only be built now, because it depends on whether changes are allowed.
      go();
    }
  };
}

function go() {
  const [name, id] = (location.hash.slice(1) || "nodes").split("/");
  const main = find("main");
  const before = view;
  view?.close?.();
  view = (views[name] || views.nodes)(id);
  main.replaceChildren(view.element);
  const tab = { node: "nodes", service: "services" }[name] || name;
  document.querySelectorAll("nav a").forEach((link) => mark(link, "aria-current", link.hash === `#${tab}` && "page"));
  draw();
  if (before) {
    // Move the scroll position and focus to the start of the new view.
    scrollTo(0, 0);
    view.element.querySelector("h2")?.focus({ preventScroll: true });
  }
}

addEventListener("hashchange", () => view && go());
document.addEventListener("visibilitychange", connect);
connect();
