// Adds buttons and live results to the steps that the preprocessor has rendered.

import { html, nothing, render } from "lit-html";
import { send } from "../connection.js";
import { CHAPTER } from "../lab.js";
import { ROOT } from "../site.js";
import { ask, onUpdate, state, update } from "../state.js";
import { button, findAll, message, slot } from "../widgets.js";
import { mountCommand, renderCommand, runOf } from "./command.js";
import { checkButton, checkResult, dropStaleVerdict, failsNow, resetButton, runInTerminal, unavailableView, verdictView } from "./exercise.js";
import { repairView, startHereButton } from "./repair.js";

/** @import { View } from "../widgets.js" */
/** @typedef {ReturnType<typeof mountStep>} Step */

const BADGES = {
  done: "✓ done", helped: "✓ solved with help", earlier: "done earlier", skipped: "solved for you", replayed: "set up for you",
  optional: "optional", open: "", "passed by": "",
};

export function mountSteps() {
  const chapter = CHAPTER;
  if (!chapter) {
    return;
  }

  const steps = findAll("main .lab-step").map((section) => mountStep(section, chapter));
  onUpdate(() => steps.forEach(renderStep));

  // The reader is at the step that they last used or scrolled to. An exercise counts as soon as it can be read.
  const demos = new IntersectionObserver(onScrolledTo, { rootMargin: "-45% 0px" });
  const exercises = new IntersectionObserver(onScrolledTo, { rootMargin: "-10% 0px" });
  for (const { section, actionsSlot } of steps) {
    (actionsSlot ? exercises : demos).observe(section);
    section.addEventListener("focusin", () => update({ reading: idOf(section) }));
  }
}

/** @param {IntersectionObserverEntry[]} entries */
function onScrolledTo(entries) {
  entries.filter((entry) => entry.isIntersecting).forEach((entry) => update({ reading: idOf(entry.target) }));
}

/**
 * @param {Element} section
 * @returns {string}
 */
function idOf(section) {
  return section.id.slice("step-".length);
}

/**
 * @param {HTMLElement} section
 * @param {string} chapter
 */
function mountStep(section, chapter) {
  const address = { chapter, step: idOf(section) };
  const isExercise = section.matches(".lab-exercise");
  const commands = isExercise ? [] : findAll(".lab-cmd", section);
  const instructions = section.querySelector(".lab-try");
  instructions?.classList.add("wb-replaced");
  // Printing and searching also open it, so only a click counts. The keyboard clicks too.
  section.querySelector(".lab-solution > summary")?.addEventListener("click", () => send({ do: "solution", ...address }));

  return {
    section,
    address,
    commands: commands.map((element, command) => mountCommand(element, { ...address, command })),
    checks: findAll(".lab-checks li", section).map((item) => ({ item, slot: slot(item, "beforeend") })),
    hints: [...section.querySelectorAll("details")].filter((details) => details.matches(".lab-hint")),
    badgeSlot: slot(section.querySelector(".lab-id"), "beforebegin"),
    noticeSlot: slot(section.querySelector(".lab-head"), "afterend"),
    actionsSlot: isExercise ? slot(instructions, "afterend") : null,
    endingSlot: slot(section, "beforeend"),
    // Whether the lab has revealed the step. The reader can also do that.
    wasRevealed: false,
  };
}

/** @param {Step} step */
function renderStep(step) {
  const { section, address } = step;
  const { progress } = state;
  const isOptional = progress !== null && Object.hasOwn(progress.optional, address.step);
  const recorded = progress?.steps[address.step] ?? "open";
  const wasFinished = recorded === "done" || recorded === "skipped";
  const isInCluster = wasFinished && !progress?.undone.includes(address.step);

  // A tick describes the latest run. The points stay.
  const hasFailed = step.commands.filter(({ file }) => !file).map(runOf).some((run) => run && !run.runs && !run.expected);
  const isFinished = isInCluster && !hasFailed && !failsNow(address);
  const history = recorded === "done" ? "earlier" : "open";
  const current = wasFinished && !isFinished ? history : recorded;
  const standing = isOptional ? "optional" : current;

  section.dataset.state = standing;
  // A result stays known, but a new cluster asks the reader to write the command again.
  const isKnown = recorded === "done" && (isInCluster || !section.matches(".lab-write"));
  const isRevealed = isKnown || step.commands.slice(-1).every((command) => runOf(command)?.runs === false);
  if (isRevealed !== step.wasRevealed) {
    step.wasRevealed = isRevealed;
    section.classList.toggle("lab-revealed", isRevealed);
  }
  render(html`<span class="wb-badge" role="status">${badgeOf(standing, address.step)}</span>${isOptional || step.actionsSlot ? nothing : startHereButton(address)}`, step.badgeSlot);
  render(isOptional ? unavailableView(address, progress.headline, progress.optional[address.step], progress.canPull) : nothing, step.noticeSlot);
  render(html`${step.actionsSlot ? nothing : repairView(address)}${failsNow(address) ? nothing : endingView(address.step)}`, step.endingSlot);

  step.commands.forEach(renderCommand);
  step.checks.forEach(({ item, slot }, index) => {
    const { mark, view } = checkResult(address, index, isFinished);
    item.dataset.mark = mark;
    render(view, slot);
  });

  if (step.actionsSlot) {
    dropStaleVerdict(address, isInCluster);
    step.hints.forEach((hint, index) => hint.classList.toggle("wb-replaced", index >= hintsTaken(step)));
    render(actionsView(step, isFinished), step.actionsSlot);
  }
}

/**
 * @param {keyof typeof BADGES} standing
 * @param {string} id
 * @returns {string}
 */
function badgeOf(standing, id) {
  if (standing === "done" && state.progress?.helped.includes(id)) {
    return BADGES.helped;
  }
  return standing === "skipped" && state.progress?.replayed.includes(id) ? BADGES.replayed : BADGES[standing];
}

/**
 * @param {Step} step
 * @param {boolean} isFinished
 * @returns {View}
 */
function actionsView(step, isFinished) {
  const { address, hints } = step;
  const left = hints.length - hintsTaken(step);
  return html`<div class="wb-actions">
      ${checkButton(address)}
      ${hints.length ? button("Hint", () => takeHint(step), { busy: left <= 0, title: `${left} of ${hints.length} left` }) : nothing}
      ${resetButton(address)}
      <span class="wb-aside">${button("Solve for me", () => solve(step), { busy: isFinished })}</span>
    </div>
    ${verdictView(address, isFinished)}`;
}

/**
 * @param {Step} step
 * @returns {number}
 */
function hintsTaken({ address: { step } }) {
  return Math.max(state.hints[step] ?? 0, state.progress?.hints[step] ?? 0);
}

/** @param {Step} step */
async function takeHint(step) {
  const taken = hintsTaken(step);
  send({ do: "hint", ...step.address, count: taken + 1 });
  await update({ hints: { ...state.hints, [step.address.step]: taken + 1 } });

  const hint = step.hints[taken];
  hint.open = true;
  hint.querySelector("summary")?.focus({ preventScroll: true });
  hint.scrollIntoView({ block: "nearest" });
}

/** @param {Step} step */
async function solve({ address }) {
  if (await ask("swarmlab will run the solution while you watch. You earn no points, unless you start the exercise again and solve it yourself.", "Run the solution")) {
    runInTerminal("solve", address);
  }
}

/**
 * @param {string} id
 * @returns {View} The chapter's result, if this step ended it.
 */
function endingView(id) {
  const ending = state.progress?.ending;
  if (!ending || state.progress?.last !== id) {
    return nothing;
  }

  // At the end of a core sitting, its place to stop says where the path goes on.
  const { summary } = ending;
  const next = findAll("main .lab-sitting").at(-1)?.matches(".lab-core") ? null : ending.next;
  return html`<div class="wb-ending" role="status">
    <p>${message(summary.join(" "))}</p>
    ${next ? html`<p>The next chapter is <a href=${new URL(`${next.id}.html`, ROOT)}>${next.title}</a>.</p>` : nothing}
  </div>`;
}
