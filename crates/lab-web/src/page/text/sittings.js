// Lets the reader begin at any sitting.

import { html, nothing, render } from "lit-html";
import { CHAPTER, isOpen, isReady, startLab } from "../lab.js";
import { onUpdate, state, update } from "../state.js";
import { button, findAll, slot } from "../widgets.js";
import { confirmStart, prepare } from "./repair.js";

export function mountSittings() {
  const chapter = CHAPTER;
  if (!chapter) {
    return;
  }

  for (const opener of findAll("main .lab-sitting")) {
    const place = slot(opener, "beforeend");
    opener.querySelector(".lab-try")?.classList.add("wb-replaced");
    onUpdate(() => render(beginView({ chapter, step: opener.dataset.first ?? "" }), place));
  }
}

/**
 * @param {import("./repair.js").StepAddress} address The sitting's first step.
 * @returns {import("../widgets.js").View}
 */
function beginView(address) {
  // The online book has no progress before the first click, and preparing would replace the lab that has booted in advance.
  const isNew = !state.progress && !state.board.course?.chapters[address.chapter];
  const isNext = isNew ? findAll("main .lab-step")[0].id === `step-${address.step}` : state.progress?.upcoming === address.step;
  const isPrepared = isNext && isOpen(address) && isReady();

  // The label says that the other lab stops, so no dialog has to.
  const { lab } = state.board;
  const instead = lab?.state === "on" && !isOpen(address);
  const warning = instead ? html`<b>The terminals are still in another lab,</b> which this stops and keeps. ` : nothing;
  const effect = isNext && !isNew ? "Opens this lab as you left it." : "Builds a new cluster for this sitting.";

  const action = () => (isNext && !isPrepared ? startLab({ chapter: address.chapter, instead }) : begin(address));
  return html`<div class="wb-begin">
    ${button("Start here", action, { primary: !isPrepared, busy: state.board.lab?.state === "preparing" })}
    <span role="status">${warning}${isPrepared ? "The lab is ready for this sitting." : effect}</span>
  </div>`;
}

/** @param {import("./repair.js").StepAddress} address */
async function begin(address) {
  // Before the chapter's first step, there is nothing to lose.
  await (state.board.course?.chapters[address.chapter] ? confirmStart(address, "sitting") : prepare(address));
  update({ notice: null });
}
