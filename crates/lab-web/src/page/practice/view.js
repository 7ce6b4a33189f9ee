// The Practice page: the open incident, its debrief, and the reader's record.

import { html, nothing, render } from "lit-html";
import { unsafeHTML } from "lit-html/directives/unsafe-html.js";
import { perform } from "../connection.js";
import { PRACTICE, isOpen, startLab } from "../lab.js";
import { ask, onUpdate, state, update } from "../state.js";
import { showNewTerminal } from "../terminal/shells.js";
import { checkButton, checkResult, dropStaleVerdict, runInTerminal, verdictView } from "../text/exercise.js";
import { button, findAll, message, onSubmit, slot } from "../widgets.js";
import { mountReview } from "./review.js";

/** @import { Incident, Practice } from "../protocol.js" */
/** @import { StepAddress } from "../text/exercise.js" */
/** @import { View } from "../widgets.js" */

const LEVELS = ["One cause", "One cause among harmless oddities", "Two causes, of which one hides the other"];

export function mountPractice() {
  if (!PRACTICE) {
    return;
  }

  PRACTICE.replaceChildren();
  const place = slot(PRACTICE, "beforeend");
  mountReview(slot(PRACTICE, "beforeend"));
  onUpdate(() => render(pageView(), place));
}

/** @returns {View} */
function pageView() {
  const { practice, lab, activity } = state.board;
  if (practice && "error" in practice) {
    return html`<p class="wb-failure" role="alert">${message(practice.error)}</p>`;
  }

  const isBusy = Boolean(state.loading) || lab?.state === "preparing";
  const incident = practice?.incident;
  return html`${incident ? incidentView(incident, isBusy) : nothing}
    <p role="status">${isBusy ? (state.loading ?? activity ?? "Preparing the lab…") : nothing}</p>
    ${nextView(practice, isBusy)} ${practice ? recordView(practice) : nothing}`;
}

/**
 * @param {Incident} incident
 * @param {boolean} isBusy
 * @returns {View}
 */
function incidentView(incident, isBusy) {
  const { chapter, step, code, level, ticket, brief, checks, hints, hintsLeft, debrief } = incident;
  const address = { chapter, step };
  const isOver = debrief !== null;
  dropStaleVerdict(address, isOver);

  const items = checks.map((words, index) => {
    const { mark, view } = checkResult(address, index, isOver);
    return html`<li data-mark=${mark}>${unsafeHTML(words)} ${view}</li>`;
  });
  const work = html`${unsafeHTML(brief)}
    <div class="lab-foot">
      <div class="wb-actions">${actionsView(incident, address, isBusy)}</div>
      ${verdictView(address, isOver)}
      <div aria-live="polite">${hints.map((hint, index) => html`<details class="lab-hint" open>
        <summary>Hint ${index + 1} of ${hints.length + hintsLeft}</summary><p>${unsafeHTML(hint)}</p>
      </details>`)}</div>
      <div class="lab-checks"><span class="lab-checks-head">What is checked</span><ul>${items}</ul></div>
    </div>`;

  return html`<section class="lab-step lab-exercise wb-incident" data-state=${isOver ? "done" : "open"}>
    <div class="lab-head">
      <span class="lab-kind">Level ${level}</span>
      <span class="lab-title" role="heading" aria-level="2">Incident ${code}</span>
      <span class="wb-badge" role="status">${isOver ? "✓ over" : ""}</span>
    </div>
    <blockquote>${unsafeHTML(ticket)}</blockquote>
    ${isOpen(address) ? ordersView() : nothing} ${isOver ? debriefView(incident) : work}
  </section>`;
}

/** @returns {View} */
function ordersView() {
  const { orders } = state.board;
  return orders ? html`<p class="wb-orders">Orders since the ticket: <b>${orders.confirmed}</b> confirmed, <b>${orders.failed}</b> failed</p>` : nothing;
}

/**
 * @param {Incident} incident
 * @param {StepAddress} address
 * @param {boolean} isBusy
 * @returns {View}
 */
function actionsView({ hints, hintsLeft }, address, isBusy) {
  if (!isOpen(address)) {
    return button("Continue", async () => (await startLab(address)) && showNewTerminal(), { primary: true, busy: isBusy });
  }

  const title = hints.length ? "From the second hint on, the incident counts as solved with help" : "The first hint is free";
  return html`${checkButton(address)}
    ${button("Hint", () => perform({ do: "hint", ...address, count: hints.length + 1 }), { busy: !hintsLeft, title })}
    ${button("Start again", () => restart(address), { busy: isBusy, title: "Set the same incident up on new nodes" })}
    <span class="wb-aside">${button("Solve for me", () => giveUp(address), { busy: isBusy })}</span>`;
}

/**
 * @param {Incident} incident
 * @returns {View}
 */
function debriefView({ debrief, sittings }) {
  const links = findAll(".lab-sittings a").filter((link) => sittings.includes(link.dataset.number ?? ""));
  const items = links.map((link) => html`<p>To study this, do <a href=${link.getAttribute("href")}>${link.textContent}</a></p>`);
  return html`<div class="wb-debrief">${unsafeHTML(debrief)} ${items}</div>`;
}

/**
 * @param {Practice | undefined} practice
 * @param {boolean} isBusy
 * @returns {View}
 */
function nextView(practice, isBusy) {
  const isUnsolved = practice?.incident?.debrief === null;
  const label = practice?.incident ? (isUnsolved ? "Open another incident" : "Next incident") : "Open an incident";
  const open = onSubmit(({ level, area, code }) => isBusy || openIncident(code ? { code } : { level: Number(level) || null, area: area || null }, isUnsolved));

  return html`<form class="wb-next-incident" @submit=${open}>
    <button class="wb-button ${isUnsolved ? "" : "wb-primary"}" aria-disabled=${isBusy || nothing}>${label}</button>
    <label>Level <select name="level">
      <option value="">As far as I've come</option>${LEVELS.map((words, index) => html`<option value=${index + 1}>${index + 1}: ${words}</option>`)}
    </select></label>
    <label>Area <select name="area"><option value="">Any</option>${practice?.areas.map(({ name }) => html`<option>${name}</option>`)}</select></label>
    <label>or a code <input name="code" size="9" maxlength="20" autocomplete="off" spellcheck="false"></label>
  </form>`;
}

/**
 * @param {Practice} practice
 * @returns {View}
 */
function recordView({ headline, areas }) {
  const rows = areas.map(({ name, causes, met }) => html`<tr>
    <th scope="row">${name}</th>
    <td>${met.filter(({ alone }) => alone).length} of ${causes}</td>
    <td>${met.map(({ title, alone, due, code }) => html`<div>${alone ? "✓" : "✗"} ${message(title)} <small>(${code}${due ? `, ${due}` : ""})</small></div>`)}</td>
  </tr>`);
  return html`<h2>Your record</h2><p>${headline}</p>
    <table class="wb-record"><thead><tr><th>Area</th><th>Alone</th><th>Causes that you have met</th></tr></thead><tbody>${rows}</tbody></table>`;
}

/**
 * @param {{ code?: string, level?: number | null, area?: string | null }} wish
 * @param {boolean} leavesOne Whether an incident is still unsolved.
 */
async function openIncident(wish, leavesOne) {
  if (leavesOne && !(await ask("This discards the open incident's cluster. Its cause counts as missed, and comes back later.", "Leave the incident"))) {
    return;
  }

  if ((await perform({ do: "practice", ...wish })) !== undefined) {
    await update({ verdicts: {} });
    PRACTICE?.scrollIntoView({ block: "start" });
    showNewTerminal();
  }
}

/** @returns {Promise<unknown>} */
export function resumeOrOpenIncident() {
  const { practice } = state.board;
  const incident = practice && "incident" in practice ? practice.incident : null;
  return incident?.debrief === null ? startLab({ chapter: incident.chapter }) : openIncident({}, false);
}

/** @param {StepAddress} address */
async function restart(address) {
  if (await ask("This sets the same incident up on new nodes. Your changes go, and the clock keeps running.", "Start again")) {
    await update({ verdicts: {} });
    perform({ do: "reset", ...address, yes: true });
  }
}

/** @param {StepAddress} address */
async function giveUp(address) {
  if (await ask("swarmlab will make the repair while you watch, and then explain it. The cause comes back later, in another form.", "Run the repair")) {
    runInTerminal("solve", address);
  }
}
