// The dock at the bottom of each page: the lab and its terminals, and a picture of what runs where.

import { editor } from "./editor.js";
import { button, make } from "./elements.js";
import { onChange, onPrinted, parts, say, switchOff, type, want } from "./link.js";
import { isThere } from "./way.js";

const KEPT = "swarmlab-dock";
const LOWEST = 160;
const OWN_MACHINE = "lab";
const PICTURE_WORDS = { running: "", complete: "ended" };
const kept = Object.assign({ open: false, height: 320, tab: null }, recall());
const shown = new Map(); // terminals by number
let box;
let expected = null; // the terminal that gets the keys once it is there

function recall() {
  try {
    return JSON.parse(sessionStorage.getItem(KEPT)) || {};
  } catch (error) {
    return {}; // a browser that keeps nothing
  }
}

function keep() {
  try {
    sessionStorage.setItem(KEPT, JSON.stringify(kept));
  } catch (error) {
    // then the next page begins with a closed dock
  }
}

// Puts the dock there.
export function dock() {
  const state = make("span", { class: "live-lab", role: "status" });
  const toggle = button("lab", "Terminals and a diagram of the lab (Alt+L)", () => setOpen(!kept.open));
  toggle.classList.add("live-toggle");
  const power = button("", "", () => (parts.lab && parts.lab.state === "on" ? switchOff() : want({ do: "open", chapter: wanted() })));
  const tabs = make("div", { class: "live-tabs", role: "tablist", "aria-label": "Terminals" });
  const score = make("span", { class: "live-score" });
  const files = editor();
  const edit = button("editor", "Edit a file on a node", () => {
    kept.editor = !(kept.editor && kept.open);
    setOpen(true, kept.editor);
    if (kept.editor) {
      files.focus();
    }
  });
  edit.classList.add("live-edit");
  const bar = make("div", { class: "live-bar" }, toggle, state, tabs, score, edit, power);
  const edge = make("div", { class: "live-edge", role: "separator", "aria-orientation": "horizontal", "aria-label": "Height of the lab panel", tabindex: "0" });
  const message = make("div", { class: "live-message", role: "alert", hidden: true });
  const terminals = make("div", { class: "live-terminals" });
  const picture = make("div", { class: "live-picture", role: "region", "aria-label": "What runs where" });
  const body = make("div", { class: "live-body" }, terminals, picture, files.element);
  const element = make("aside", { class: "live-dock", "aria-label": "Your lab" }, edge, bar, message, body);
  box = { element, toggle, state, power, tabs, score, message, terminals, picture, edge, edit };
  document.body.append(element);
  // mdBook turns pages by arrow keys, and the book's script changes what is copied
  ["keydown", "keyup", "keypress", "copy"].forEach((name) => element.addEventListener(name, (event) => event.stopPropagation()));
  document.addEventListener("keydown", (event) => {
    if (event.altKey && event.key.toLowerCase() === "l") {
      setOpen(!kept.open);
      event.preventDefault();
    }
  });
  drag(edge);
  new ResizeObserver(fit).observe(terminals);
  new MutationObserver(dress).observe(document.documentElement, { attributes: true, attributeFilter: ["class"] });
  onChange(show);
  onPrinted(print);
  setOpen(kept.open, true);
  if (!isThere) {
    // nobody tells that nothing runs
    show(["lab", "picture"]);
  }
}

// The chapter whose lab a click opens: that of the page, or the last one.
function wanted() {
  const page = (/(chapter-\d+)(\.html)?$/.exec(location.pathname) || [])[1];
  return page || (parts.lab && parts.lab.chapter) || "chapter-1";
}

function setOpen(open, quietly) {
  kept.open = open;
  keep();
  box.element.classList.toggle("live-is-open", open);
  box.toggle.setAttribute("aria-expanded", String(open));
  box.element.classList.toggle("live-is-editing", Boolean(kept.editor));
  box.edit.setAttribute("aria-pressed", String(Boolean(open && kept.editor)));
  place();
  if (open) {
    choose(rememberedTab(), quietly);
  }
}

function place() {
  const height = Math.max(LOWEST, Math.min(kept.height, window.innerHeight - 120));
  box.element.style.setProperty("--live-height", `${height}px`);
  document.documentElement.style.setProperty("--live-room", `${kept.open ? height : box.element.offsetHeight}px`);
}

function drag(edge) {
  const set = (height) => { kept.height = height; keep(); place(); };
  edge.addEventListener("pointerdown", (event) => {
    edge.setPointerCapture(event.pointerId);
    const move = (moved) => set(window.innerHeight - moved.clientY);
    edge.addEventListener("pointermove", move);
    edge.addEventListener("pointerup", () => edge.removeEventListener("pointermove", move), { once: true });
  });
  edge.addEventListener("keydown", (event) => {
    const step = { ArrowUp: 24, ArrowDown: -24 }[event.key];
    if (step) {
      set(Math.max(LOWEST, kept.height + step));
      event.preventDefault();
    }
  });
  window.addEventListener("resize", place);
}

function firstNode() {
  return (parts.lab && parts.lab.nodes && parts.lab.nodes[0]) || null;
}

/**
 * The tab that was chosen last may belong to another chapter's lab, or to an earlier run of the server.
 * @returns {string | null} That tab, or the first node if the running lab has no such tab.
 */
function rememberedTab() {
  const terminals = (parts.terminals || []).map((one) => one.name);
  const names = [OWN_MACHINE, expected, ...terminals, ...(parts.lab?.nodes || [])];
  const isStale = parts.lab?.state === "on" && !names.includes(kept.tab);
  return (!isStale && kept.tab) || firstNode();
}

// Opens the dock at a terminal: of this name, or the one that was there last.
export function showTerminal(name) {
  kept.tab = name || kept.tab || firstNode();
  expected = name || null;
  setOpen(true);
}

function choose(name, quietly) {
  if (!name) {
    return;
  }
  kept.tab = name;
  keep();
  const terminal = find(name);
  expected = quietly ? expected : name;
  const isShell = name === OWN_MACHINE || (parts.lab && (parts.lab.nodes || []).includes(name));
  if (!terminal && isShell && parts.lab?.state === "on") {
    say({ do: "terminal", name, rows: 24, columns: 100 });
  }
  shown.forEach((one) => { one.element.hidden = one !== terminal; });
  if (terminal) {
    terminal.element.setAttribute("aria-label", name);
  }
  showTabs();
  fit();
  if (terminal && expected === name) {
    terminal.screen.focus();
    expected = null;
  }
}

function find(name) {
  const known = (parts.terminals || []).find((one) => one.name === name);
  return known && terminal(known.number);
}

// The terminal of this number. Its element is only given a screen when it is first seen: one cannot be measured before.
function terminal(number) {
  if (!shown.has(number)) {
    const screen = new window.Terminal({ fontFamily: "var(--mono-font, monospace)", fontSize: 13, scrollback: 5000, allowProposedApi: false });
    const element = make("div", { class: "live-terminal", role: "tabpanel", hidden: true });
    const one = { number, screen, element, at: 0, replays: 0, opened: false };
    // what a program once asked of the terminal was answered then
    screen.onData((text) => one.replays || !document.hasFocus() || answer(one, text));
    screen.onBinary((text) => one.replays || type(number, text, true));
    screen.attachCustomKeyEventHandler((event) => keys(one, event));
    box.terminals.append(element);
    shown.set(number, one);
  }
  return shown.get(number);
}

function answer(one, text) {
  const known = (parts.terminals || []).find((other) => other.number === one.number);
  if (known && known.ended) {
    if (text === "\r") {
      expected = known.name;
      say({ do: "terminal", name: known.name, rows: one.screen.rows, columns: one.screen.cols });
    }
    return;
  }
  type(one.number, text);
}

// As in other terminals on the web: Ctrl-C copies what is selected, Ctrl-V pastes. Shift+Escape leaves the terminal.
function keys(one, event) {
  const control = event.ctrlKey && !event.altKey;
  if (event.key === "Escape" && event.shiftKey) {
    if (event.type === "keydown") {
      box.toggle.focus();
    }
    return false;
  }
  if (control && event.key.toLowerCase() === "c" && one.screen.hasSelection()) {
    if (event.type === "keydown") {
      navigator.clipboard.writeText(one.screen.getSelection());
      one.screen.clearSelection();
      event.preventDefault();
    }
    return false;
  }
  if (event.altKey && event.key.toLowerCase() === "l") {
    if (event.type === "keydown") {
      setOpen(false);
      event.preventDefault();
    }
    return false;
  }
  return !(control && event.key.toLowerCase() === "v");
}

function print(number, from, old, bytes) {
  const one = terminal(number);
  if (from !== one.at) {
    one.screen.reset();
  }
  one.at = from + bytes.length;
  const end = one.at;
  one.replays += old ? 1 : 0;
  one.screen.write(bytes, () => {
    one.replays -= old ? 1 : 0;
    say({ do: "seen", terminal: number, at: end });
  });
}

// Gives the terminal in sight as many rows and columns as there is room for.
function fit() {
  const one = Array.from(shown.values()).find((other) => !other.element.hidden);
  if (!one || !kept.open || !box.terminals.clientHeight) {
    return;
  }
  if (!one.opened) {
    one.screen.open(one.element);
    one.opened = true;
    dress();
  }
  const area = one.element.querySelector(".xterm-screen").getBoundingClientRect();
  const cell = { width: area.width / one.screen.cols, height: area.height / one.screen.rows };
  if (!cell.width || !cell.height) {
    return;
  }
  const columns = Math.max(20, Math.floor((one.element.clientWidth - 24) / cell.width));
  const rows = Math.max(4, Math.floor(one.element.clientHeight / cell.height));
  if (columns !== one.screen.cols || rows !== one.screen.rows) {
    one.screen.resize(columns, rows);
  }
  if (one.told !== `${rows}x${columns}`) {
    one.told = `${rows}x${columns}`;
    say({ do: "size", terminal: one.number, rows, columns });
  }
}

// Colours and letters are the book's.
function dress() {
  const style = getComputedStyle(document.documentElement);
  const colour = (name) => style.getPropertyValue(name).trim();
  const theme = {
    background: colour("--lab-term"), foreground: colour("--lab-line"), cursor: colour("--lab-mark"),
    selectionBackground: colour("--lab-edge"), green: colour("--lab-manager"), blue: colour("--lab-worker"),
  };
  shown.forEach((one) => {
    one.screen.options.theme = theme;
    one.screen.options.minimumContrastRatio = 4.5;
    one.screen.options.fontFamily = getComputedStyle(box.terminals).fontFamily;
  });
}

function showTabs() {
  const lab = parts.lab || {};
  const nodes = lab.state === "off" ? [] : lab.nodes || [];
  const others = (parts.terminals || []).map((one) => one.name).filter((name) => !nodes.includes(name) && name !== OWN_MACHINE);
  const names = nodes.length ? nodes.concat(OWN_MACHINE, others) : others;
  const had = names.join(" ") === box.tabs.dataset.names;
  if (!had) {
    box.tabs.dataset.names = names.join(" ");
    box.tabs.replaceChildren(...names.map((name) => make("button", {
      type: "button", role: "tab", class: "live-tab", text: name, onclick: () => { kept.open || setOpen(true); choose(name); },
      title: name === OWN_MACHINE ? "A shell on the machine that hosts the nodes" : null,
      onkeydown: turn,
    })));
  }
  Array.from(box.tabs.children).forEach((tab) => {
    const chosen = tab.textContent === kept.tab && kept.open;
    tab.setAttribute("aria-selected", String(chosen));
    tab.tabIndex = chosen || (!kept.open && tab === box.tabs.firstChild) ? 0 : -1;
  });
}

function turn(event) {
  const next = { ArrowRight: "nextElementSibling", ArrowLeft: "previousElementSibling" }[event.key];
  const tab = next && event.target[next];
  if (tab) {
    tab.focus();
    event.preventDefault();
  }
}

function showLab() {
  const lab = parts.lab || { state: "off" };
  const words = {
    on: `${lab.chapter} is running${isThere ? "" : " in this page"}`, preparing: `${lab.chapter || "the lab"}: swarmlab is working …`, off: "no lab is running",
  };
  const away = parts.away ? "swarmlab serve isn't responding; check that it is still running" : null;
  const text = parts.loading || away || words[lab.state];
  if (box.state.textContent !== text) {
    box.state.textContent = text;
  }
  box.element.dataset.state = away ? "away" : parts.loading ? "preparing" : lab.state;
  const goesOn = lab.state === "on";
  box.power.textContent = goesOn ? "switch off" : `open ${wanted()}`;
  const off = isThere ? "The lab resumes where you left off when you reopen it" : "The lab starts over when you reopen it";
  box.power.title = goesOn ? off : "Start this chapter's lab";
  box.power.disabled = lab.state === "preparing" || Boolean(away || parts.loading);
  const progress = parts.progress;
  const all = progress ? Object.keys(progress.steps).filter((id) => !Object.hasOwn(progress.optional, id)).map((id) => progress.steps[id]) : [];
  const done = all.filter((state) => state !== "open").length;
  box.score.textContent = all.length ? `${done} of ${all.length} steps, ${progress.earned} of ${progress.points} points` : "";
}

function showMessage() {
  const { ask, trouble } = parts;
  box.message.hidden = !ask && !trouble;
  if (ask) {
    const agree = button(ask.yes, "", () => { say(ask.word); dismiss("ask"); });
    const refuse = button("cancel", "", () => dismiss("ask"));
    box.message.replaceChildren(make("pre", { text: ask.text }), agree, refuse);
    agree.focus();
  } else if (trouble) {
    box.message.replaceChildren(make("pre", { text: trouble }), button("close", "", () => dismiss("trouble")));
  }
  place();
}

function dismiss(name) {
  delete parts[name];
  say({ do: "heard", name });
  showMessage();
}

function showPicture() {
  const picture = parts.picture;
  if (!picture) {
    box.picture.replaceChildren(make("p", { text: "Nothing is running. Open the lab, or run one of the chapter's commands." }));
    return;
  }
  const colour = (service) => `--live-hue: ${(210 + picture.services.indexOf(service) * 137) % 360}`;
  const task = (one) => {
    const word = one.state in PICTURE_WORDS ? PICTURE_WORDS[one.state] : one.state || "";
    return make("li", { class: word ? "live-task live-moves" : "live-task", style: colour(one.service), title: `${one.name} ${one.state || ""}` }, one.name, word ? ` ${word}` : null);
  };
  const nodes = picture.nodes.map((node) => make(
    "section",
    { class: node.state ? "live-node live-away" : "live-node" },
    make("h4", {}, node.name, make("small", { text: [node.role, node.state].filter(Boolean).join(", ") })),
    make("ul", {}, ...node.tasks.map(task), node.more ? make("li", { text: `and ${node.more} more` }) : null),
  ));
  const faults = picture.faults.map((fault) => make("p", { class: "live-fault", text: fault }));
  box.picture.replaceChildren(...faults, ...nodes);
}

function show(names) {
  const has = (...wantedNames) => wantedNames.some((name) => names.includes(name));
  if (has("terminals")) {
    const known = (parts.terminals || []).map((one) => one.number);
    shown.forEach((one, number) => {
      if (!known.includes(number)) {
        one.screen.dispose();
        one.element.remove();
        shown.delete(number);
      }
    });
  }
  if (has("lab", "progress", "away", "loading")) {
    showLab();
  }
  if (has("lab", "terminals")) {
    if (kept.open) {
      choose(rememberedTab(), true);
    } else {
      showTabs();
    }
  }
  if (has("ask", "trouble")) {
    showMessage();
  }
  if (has("picture", "lab")) {
    showPicture();
  }
}
