// Checking and resetting an exercise, and showing the results. The book's exercises and a handout's share this.

import { html, nothing } from "lit-html";
import { perform } from "../connection.js";
import { isOpen } from "../lab.js";
import { IS_ONLINE } from "../site.js";
import { ask, state, update } from "../state.js";
import { button, message } from "../widgets.js";
import { setLayout, showPane } from "../workbench/layout.js";
import { latestOf, repairView } from "./repair.js";

/** @import { Check, Target, Unavailable } from "../protocol.js" */
/** @import { View } from "../widgets.js" */
/** @typedef {Target & { step: string }} StepAddress */

/**
 * @param {StepAddress} address
 * @returns {View}
 */
export function checkButton(address) {
  const busy = verdictOf(address) === "checking" || state.board.lab?.state === "preparing";
  return button("Check", () => check(address), { primary: true, busy, title: "Test your work, and see what's missing" });
}

/**
 * @param {StepAddress} address
 * @returns {View}
 */
export function resetButton(address) {
  const busy = state.board.lab?.state === "preparing";
  return button(state.board.seat?.exam ? "Undo my work" : "Start here", () => confirmReset(address), { busy, title: "Return the lab to the start of this exercise" });
}

/**
 * @param {StepAddress} address
 * @param {boolean} isSolved
 * @returns {View}
 */
export function verdictView(address, isSolved) {
  return html`<div class="wb-verdict" role="status">${verdictText(address, isSolved)}</div>${repairView(address)}`;
}

/**
 * Returns how one check stands. Why it fails is said only after the reader has pressed Check.
 * @param {StepAddress} address
 * @param {number} index
 * @param {boolean} isFinished
 * @returns {{ mark: "solved" | "holds" | "fails" | "skipped" | "open", view: View }}
 */
export function checkResult(address, index, isFinished) {
  const verdict = verdictOf(address);
  const judged = typeof verdict === "object" ? verdict.checks : (latestOf(address)?.checks ?? []);
  const asked = judged[index];
  const live = isOpen(address) && !isFinished ? state.board[`checks:${keyOf(address)}`]?.checks : undefined;
  const mark = markOf(live?.[index] ?? asked, Boolean(asked), isFinished);

  const results = judged.length ? (live ?? judged) : [];
  const why = mark === "fails" && results[index]?.why;
  const spoken = { solved: "Passed.", holds: "True now.", fails: "Fails.", skipped: "", open: "" }[mark];
  const view = html`<span class="wb-spoken">${spoken}</span>
    ${mark === "skipped" ? "(skipped on this machine)" : nothing} ${why ? whyView(why, typeof verdict === "object" ? verdict.text : "") : nothing}`;
  return { mark, view };
}

/**
 * Says why this machine can't run a step, and offers to pull the missing images.
 * @param {StepAddress} address
 * @param {string} headline
 * @param {Unavailable} reason
 * @param {boolean} canPull
 * @returns {View}
 */
export function unavailableView(address, headline, { explanation, images }, canPull) {
  const pull = button(`Pull ${images.join(", ")}`, () => runInTerminal("pull", address), { title: "Download to the image cache" });
  return html`<div class="wb-optional">
    <p>${message([headline, ...explanation].join(" "))}</p>${canPull && !IS_ONLINE && images.length ? pull : nothing}
  </div>`;
}

/**
 * Runs one of swarmlab's commands where the reader can watch it.
 * @param {"solve" | "pull"} command
 * @param {StepAddress} address
 */
export async function runInTerminal(command, address) {
  setVerdict(address, undefined);
  if ((await perform({ do: command, ...address })) !== undefined) {
    setLayout({ firstTerminal: command });
    showPane("terminal");
  }
}

/**
 * @param {string} why Lines that start with a label, as `lab::state_hint` writes them.
 * @param {string} said The verdict above, which the rows needn't repeat.
 * @returns {View}
 */
function whyView(why, said) {
  const rows = why.split(/\n {2}(?=now |why |look at)/).map((row) => {
    const [, label, text] = /^(\w*)(?: at it yourself:)? *(.*)/s.exec(row) ?? [];
    if (label === "why" && said.includes(text)) {
      return nothing;
    }
    return html`<b>${label}</b><span>${label === "look" ? html`<code>${text}</code>` : message(text)}</span>`;
  });
  return html`<p class="wb-why">${rows}</p>`;
}

/**
 * @param {Check | undefined} check
 * @param {boolean} wasAsked
 * @param {boolean} isFinished
 * @returns {ReturnType<typeof checkResult>["mark"]}
 */
function markOf(check, wasAsked, isFinished) {
  if (check?.status === "skip") {
    return "skipped";
  }
  if (check?.status === "untried") {
    return "open";
  }
  if (wasAsked && check?.status !== "pass") {
    return "fails";
  }
  if (isFinished) {
    return "solved";
  }
  return check?.status === "pass" ? "holds" : "open";
}

/**
 * @param {StepAddress} address
 * @param {boolean} isSolved
 * @returns {View}
 */
function verdictText(address, isSolved) {
  const verdict = verdictOf(address);
  const busy = isOpen(address) && !isSolved && state.board[`checks:${keyOf(address)}`]?.busy;
  if (verdict === "checking") {
    return html`<p>Checking… ${busy || nothing}</p>`;
  }
  if (!verdict) {
    return busy ? html`<p>In progress: ${busy}</p>` : nothing;
  }

  return verdict.text ? html`<p data-is=${verdict.is}>${message(verdict.text)}</p>` : nothing;
}

/**
 * @param {StepAddress} address
 * @returns {boolean} Whether the latest check of the step has failed.
 */
export function failsNow(address) {
  const verdict = verdictOf(address);
  return Boolean(latestOf(address)) || (typeof verdict === "object" && verdict.checks.length > 0);
}

/** @type {Map<string, boolean>} Whether each exercise was solved when it was last rendered. */
const wasSolved = new Map();

/**
 * Drops a verdict that has been overtaken, because the exercise was solved or reset without the Check button.
 * @param {StepAddress} address
 * @param {boolean} isSolved
 */
export function dropStaleVerdict(address, isSolved) {
  const verdict = verdictOf(address);
  const hasChanged = wasSolved.get(keyOf(address)) !== isSolved;
  wasSolved.set(keyOf(address), isSolved);

  if (hasChanged && typeof verdict === "object" && (verdict.is === "solved") !== isSolved) {
    setVerdict(address, undefined);
  }
}

/** @param {StepAddress} address */
async function check(address) {
  setVerdict(address, "checking");
  setVerdict(address, await perform({ do: "check", ...address }));
}

/** @param {StepAddress} address */
async function confirmReset(address) {
  const warning = "This undoes your work on the exercise and takes back its points, so that you can solve it again. If that needs a new cluster, it gets the book's solutions to the earlier exercises instead of yours. You keep your other points and your files in /root.";
  const inExam = "This returns the cluster to the start of the task. Your clock keeps running.";
  if (await ask(state.board.seat?.exam ? inExam : warning, "Undo the exercise")) {
    reset(address);
  }
}

/** @param {StepAddress} address */
async function reset(address) {
  setVerdict(address, undefined);
  if ((await perform({ do: "reset", ...address })) !== undefined) {
    setVerdict(address, { is: "unsolved", text: "The lab is at the start of this exercise.", checks: [] });
  }
}

/**
 * @param {StepAddress} address
 * @returns {string}
 */
function keyOf({ chapter, step }) {
  return `${chapter}/${step}`;
}

/**
 * @param {StepAddress} address
 * @returns {typeof state.verdicts[string]}
 */
function verdictOf(address) {
  return state.verdicts[keyOf(address)];
}

/**
 * @param {StepAddress} address
 * @param {typeof state.verdicts[string]} verdict
 */
function setVerdict(address, verdict) {
  update({ verdicts: { ...state.verdicts, [keyOf(address)]: verdict } });
}
