// Ties a recorded figure to the live picture, which takes its place and highlights what its caption points at.

import { nothing, render } from "lit-html";
import { CHAPTER, isOpen } from "../lab.js";
import { onUpdate, state, update } from "../state.js";
import { button, findAll, markPlace, slot } from "../widgets.js";
import { isVisible, mode, showPane } from "../workbench/layout.js";

/** @type {Set<Element | null>} */
const onScreen = new Set();

export function mountFigures() {
  const observer = new IntersectionObserver((entries) => {
    entries.forEach(({ target, isIntersecting }) => (isIntersecting ? onScreen.add(target) : onScreen.delete(target)));
    update({});
  });

  const figures = findAll("main .lab-watch").map((element) => {
    const step = document.getElementById(`step-${element.dataset.step}`) ?? element;
    [element, step].forEach((target) => observer.observe(target));
    return { element, step, buttonSlot: slot(element.querySelector("figcaption"), "beforeend") };
  });

  onUpdate(() => {
    const isLive = isOpen({ chapter: CHAPTER ?? "" });
    for (const { element, buttonSlot } of figures) {
      hideDrawing(element, isLive && mode() === "beside");
      render(isLive && !isVisible("cluster") ? button("Show the picture", () => showPane("cluster")) : nothing, buttonSlot);
    }

    // Before a prediction is revealed, a highlight would be a hint.
    const shown = figures.filter(({ element, step }) => !element.matches(".lab-veiled") && (onScreen.has(element) || onScreen.has(step)));
    highlight(isLive ? JSON.parse(shown.at(-1)?.element.dataset.highlight ?? "[]") : []);
  });
}

/**
 * @param {HTMLElement} figure
 * @param {boolean} isHidden
 */
function hideDrawing(figure, isHidden) {
  if (figure.matches(".wb-live") !== isHidden) {
    const restorePlace = markPlace(findAll("main > *").find((block) => block.getBoundingClientRect().top > 0));
    figure.classList.toggle("wb-live", isHidden);
    restorePlace();
  }
}

/** @param {string[]} watched */
async function highlight(watched) {
  if (String(watched) !== String(state.watched)) {
    await update({ watched });
    findAll(".pic-watched:not(.pic-node, .pic-corner, .pic-column)")[0]?.scrollIntoView({ block: "nearest" });
  }
}
