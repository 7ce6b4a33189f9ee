// The controls for making changes, shown if the console was started with --allow-changes. Each update carries the
// displayed version, so the managers reject it if the object has changed since.

import { swarm } from "./console.js";
import { make } from "./elements.js";
import { mark, say } from "./keep.js";

async function send(change, told) {
  say(told, "…");
  mark(told, "data-state", null);
  try {
    const answer = await fetch("do", { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(change) });
    const { trouble, warnings } = await answer.json();
    say(told, trouble || warnings?.join(" ") || "done");
    mark(told, "data-state", trouble && "failed");
    return !trouble;
  } catch {
    say(told, "failed to reach the console");
    mark(told, "data-state", "failed");
    return false;
  }
}

const field = (label, attributes) => make("label", null, `${label} `, make("input", { autocomplete: "off", spellcheck: "false", ...attributes }));

function form(button, act, ...fields) {
  const element = make("form", null, ...fields, make("button", { text: button }));
  element.addEventListener("submit", (event) => {
    event.preventDefault();
    act(new FormData(element), element);
  });
  return element;
}

/// Asks the user to confirm a destructive action.
function confirmAction(question, button) {
  return new Promise((answer) => {
    const no = make("button", { value: "no", text: "Cancel" });
    const yes = make("button", { value: "yes", class: "danger", text: button });
    const dialog = make("dialog", null, make("form", { method: "dialog" }, make("p", { text: question }), no, yes));
    dialog.addEventListener("close", () => {
      answer(dialog.returnValue === "yes");
      dialog.remove();
    });
    document.body.append(dialog);
    dialog.showModal();
  });
}

/// Keeps an input in sync with the swarm until the user edits it.
function follow(input, value) {
  if (input.follows !== value && (input.follows === undefined || input.value === String(input.follows))) {
    input.value = value;
    input.follows = value;
  }
}

export function createService() {
  const told = make("output");
  const create = async (data, element) => {
    const [published, target] = [Number(data.get("published")), Number(data.get("target"))];
    const port = published ? [published, target || 80] : null;
    const change = { do: "create", name: data.get("name"), image: data.get("image"), replicas: Number(data.get("replicas")), port };
    if (await send(change, told)) {
      element.reset();
    }
  };
  return make("details", null, make("summary", { text: "New service" }), form("Create", create,
    field("Name", { name: "name", required: true }),
    field("Image", { name: "image", required: true }),
    field("Tasks", { name: "replicas", type: "number", min: 0, max: 10000, value: 1, required: true }),
    field("Published port", { name: "published", type: "number", min: 1, max: 65535 }),
    field("Target port", { name: "target", type: "number", min: 1, max: 65535, placeholder: 80 }),
  ), told);
}

export function changeService(id) {
  const told = make("output");
  const now = () => swarm.service.get(id);
  const change = (what) => send({ service: id, version: now()?.version, ...what }, told);
  const replicas = field("Tasks", { name: "replicas", type: "number", min: 0, max: 10000, required: true });
  const image = field("Image", { name: "image", required: true });
  const scale = form("Scale", (data) => change({ do: "scale", replicas: Number(data.get("replicas")) }), replicas);
  const update = form("Update", (data) => change({ do: "update", image: data.get("image") }), image);
  const back = make("button", { type: "button", text: "Roll back", onclick: () => change({ do: "rollback" }) });
  const remove = make("button", { type: "button", class: "danger", text: "Remove…", onclick: async () => {
    if (await confirmAction(`Remove ${now()?.name} with all its tasks?`, "Remove") && await send({ do: "remove", service: id }, told)) {
      location.hash = "services";
    }
  } });
  const element = make("div", { class: "changes" }, scale, update, back, remove, told);
  const draw = (service) => {
    mark(element, "hidden", !service && "");
    if (service) {
      mark(scale, "hidden", service.mode !== "Replicated" && "");
      mark(back, "disabled", !service.back && "");
      follow(replicas.lastElementChild, service.wanted);
      follow(image.lastElementChild, service.image.split(" (")[0]);
    }
  };
  return { element, draw };
}

export function changeNode(id) {
  const told = make("output");
  const one = (availability, text) => {
    const change = () => send({ do: "node", node: id, version: swarm.node.get(id)?.version, availability }, told);
    return make("button", { type: "button", text, onclick: change });
  };
  const all = { active: one("active", "Activate"), pause: one("pause", "Pause"), drain: one("drain", "Drain") };
  const element = make("div", { class: "changes" }, ...Object.values(all), told);
  const draw = (node) => Object.entries(all).forEach(([name, button]) => mark(button, "disabled", (!node || node.availability === name) && ""));
  return { element, draw };
}
