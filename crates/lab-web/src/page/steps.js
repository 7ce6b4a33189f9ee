// The steps of a chapter: a button for each command, what it said here under what the book has recorded, checks that turn green by
// themselves, and for exercises their terminal, their beginning and their solution.

import { button, make } from "./elements.js";
import { onChange, parts, say, want } from "./link.js";
import { showTerminal } from "./dock.js";
import { isThere } from "./way.js";

const SIGNS = { done: "✓ done", skipped: "○ solved for you", "passed by": "", optional: "optional" };
// some web hosts leave out the ending
const chapter = (/([^/]+?)(\.html)?$/.exec(location.pathname) || [])[1] || null;
const steps = new Map();
let inView = null;

// Tells which step is read: its checks are followed.
export function lookAt() {
  say({ do: "look", chapter: steps.size ? chapter : null, step: inView });
}

function read(step) {
  if (step !== inView) {
    inView = step;
    lookAt();
  }
}

function command(step, line, at) {
  const copy = line.querySelector(".lab-copy");
  const recorded = line.nextElementSibling;
  const after = recorded && recorded.classList.contains("lab-out") ? recorded : line;
  const node = line.querySelector(".lab-prompt").textContent.replace(/\$ $/, "");
  const name = `run:${chapter}/${step}/${at}`;
  const run = button("run", "Run the command in your lab", () => {
    read(step);
    const runs = parts[name] && parts[name].runs;
    want({ do: runs ? "halt" : "run", chapter, step, command: at });
  });
  run.classList.add("live-run");
  copy.before(run);
  const head = make("div", { class: "live-ran-head", role: "status" });
  const text = make("pre", { class: "lab-out", tabindex: "0", "aria-label": "Output in your lab" });
  const ran = make("div", { class: "live-ran", hidden: true }, head, text);
  after.after(ran);
  return { name, node, run, ran, head, text };
}

function showCommand({ name, node, run, ran, head, text }) {
  const now = parts[name];
  run.textContent = now && now.runs ? "stop" : "run";
  run.setAttribute("aria-label", `${run.textContent} the command for ${node}`);
  run.classList.toggle("live-runs", Boolean(now && now.runs));
  ran.hidden = !now;
  if (!now) {
    return;
  }
  const atEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 4;
  text.textContent = now.cut ? `…\n${now.text}` : now.text;
  text.hidden = !now.text;
  if (atEnd) {
    text.scrollTop = text.scrollHeight;
  }
  const failed = !now.runs && !now.expected;
  ran.classList.toggle("live-failed", failed);
  const ended = now.code === 0
    ? "This succeeded in your lab, but fails in the book. It may be too early; run it again"
    : `In your lab: exited with code ${now.code}`;
  head.textContent = now.runs ? "In your lab …" : failed ? ended : now.stopped ? "In your lab, until you stopped it" : "In your lab";
  if (!now.runs && !now.text && !failed && !now.stopped) {
    head.textContent = "In your lab: done, no output";
  }
  if (failed && now.before) {
    const { step, title, number } = now.before;
    head.append(". It builds on ", make("a", { href: `#step-${step}`, text: `step ${number}, ${title}` }), ", which isn't done yet.");
  }
}

function exercise(step, section) {
  const usual = section.querySelector(".lab-try");
  const again = "Restart the lab in this exercise's starting state";
  const row = make(
    "p",
    { class: "lab-try live-try" },
    button("begin here", again, () => { read(step); want({ do: "open", chapter, at: step }); }),
    button("terminal", "Open a terminal on a node", () => { read(step); showTerminal(); }),
    button("solve it for me", "Watch the solution; it counts as skipped", () => { read(step); work("solve", step); }),
  );
  usual.replaceWith(row);
}

function work(what, step) {
  want({ do: "work", work: what, chapter, step });
  showTerminal(what);
}

function checks(section) {
  return Array.from(section.querySelectorAll(".lab-checks li"), (item) => {
    const why = make("details", { class: "live-why", hidden: true }, make("summary", { text: "why?" }), make("pre"));
    item.append(why);
    return { item, why };
  });
}

function showStep(id, step) {
  const own = parts.progress && parts.progress.chapter === chapter ? parts.progress : null;
  const progress = !own ? "open" : Object.hasOwn(own.optional, id) ? "optional" : own.steps[id];
  const runs = parts.lab && parts.lab.chapter === chapter && parts.lab.state !== "off";
  const seen = parts.checks && parts.checks.chapter === chapter && parts.checks.step === id ? parts.checks : null;
  const note = parts.note && parts.note.chapter === chapter && parts.note.step === id ? parts.note.text : "";
  const state = SIGNS[progress] || "";
  if (step.state.textContent !== state) {
    step.state.textContent = state;
  }
  step.section.classList.toggle("live-open", Boolean(runs) || progress === "optional");
  step.checks.forEach(({ item, why }, at) => {
    const check = seen && seen.checks[at];
    const holds = check ? check.status === "pass" : progress === "done" || progress === "skipped";
    item.classList.toggle("live-holds", Boolean(holds));
    item.classList.toggle("live-skipped", check?.status === "skip");
    const reason = check && !holds && step.exercise && check.why ? check.why : "";
    why.hidden = !reason;
    why.lastChild.textContent = reason;
  });
  step.busy.textContent = (seen && seen.busy) || (progress === "open" && note) || "";
}

/**
 * @param {string} text A message in which commands are enclosed in backticks.
 * @returns {HTMLElement}
 */
function paragraph(text) {
  return make("p", {}, ...text.split("`").map((part, at) => (at % 2 ? make("code", { text: part }) : part)));
}

/**
 * Shows why steps are optional, and the chapter's result below the step that ended it.
 * @returns {void}
 */
function showNotices() {
  document.querySelectorAll(".live-optional, .live-ending").forEach((old) => old.remove());
  if (parts.progress?.chapter !== chapter) {
    return;
  }
  const { optional, headline, canPull, ending } = parts.progress;

  for (const [step, { explanation, images }] of Object.entries(optional)) {
    const notice = make("div", { class: "live-optional" }, paragraph([headline, ...explanation].join(" ")));
    if (isThere && canPull && images.length) {
      notice.append(button(`pull ${images.join(", ")}`, "Download to the image cache", () => {
        want({ do: "pull", chapter, step });
        showTerminal("pull");
      }));
    }
    steps.get(step)?.section.querySelector(".lab-head").after(notice);
  }

  if (ending) {
    const result = make("div", { class: "live-ending", role: "status" }, paragraph(ending.summary.join(" ")));
    if (ending.next) {
      result.append("The next chapter is ", make("a", { href: `${ending.next.id}.html`, text: ending.next.title }), ".");
    }
    Array.from(steps.values())[ending.after - 1]?.section.after(result);
  }
}

document.querySelectorAll(".lab-step").forEach((section) => {
  const id = section.id.slice("step-".length);
  const isExercise = section.classList.contains("lab-exercise");
  const state = make("span", { class: "live-state", role: "status" });
  section.querySelector(".lab-title").after(state);
  const busy = make("p", { class: "live-busy", role: "status" });
  const list = section.querySelector(".lab-checks");
  if (list) {
    list.append(busy);
  }
  const lines = isExercise ? [] : Array.from(section.querySelectorAll(".lab-cmd"));
  steps.set(id, {
    section, state, busy, exercise: isExercise,
    checks: checks(section),
    commands: lines.map((line, at) => command(id, line, at)),
  });
  steps.get(id).commands.forEach(showCommand);
  if (isExercise) {
    exercise(id, section);
  }
  section.addEventListener("focusin", () => read(id));
});

// the step that crosses the middle of the window is the one that is read
const watcher = new IntersectionObserver((entries) => {
  const entry = entries.filter((one) => one.isIntersecting).pop();
  if (entry) {
    read(entry.target.id.slice("step-".length));
  }
}, { rootMargin: "-45% 0px -45% 0px" });
steps.forEach((step) => watcher.observe(step.section));

onChange((names) => {
  if (names.includes("progress")) {
    showNotices();
  }
  const all = names.some((name) => ["lab", "progress", "checks", "note"].includes(name));
  steps.forEach((step, id) => {
    if (all) {
      showStep(id, step);
    }
    step.commands.filter((one) => names.includes(one.name)).forEach(showCommand);
  });
});
