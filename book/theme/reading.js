// Reading aids that need no lab: predicting and revealing a step, listing the sittings, highlighting YAML, scrolling by keyboard, printing,
// and searching in any alphabet. This isn't a module, because a page that is opened from a file can't load one.
(function () {
  "use strict";

  /**
   * @typedef {{ title: string, body: string }} Section
   * @typedef {{ ref: string, doc: Section }} Hit
   * @typedef {object} SearchIndex
   * @property {{ docs: Record<string, Section> }} documentStore
   * @property {(this: SearchIndex, query: string, options: unknown) => Hit[]} search
   * @typedef {object} Libraries The libraries that mdBook has loaded.
   * @property {{ highlightBlock(element: Element): void }} [hljs]
   * @property {{ Index: { prototype: SearchIndex } }} [elasticlunr]
   */
  const { hljs, elasticlunr } = /** @type {Libraries} */ (window);

  /**
   * Holds back a click that would run or reveal a step, until the reader has written their prediction.
   * @param {MouseEvent} event
   */
  function awaitPrediction(event) {
    const step = event.target instanceof Element && event.target.closest(".lab-reveal, .wb-run")?.closest("section");
    const guess = step ? document.querySelector(`.lab-guess[data-steps~="${step.id.slice("step-".length)}"]`) : null;
    const field = guess?.querySelector("input");
    const result = document.getElementById(`step-${guess?.getAttribute("data-steps")?.split(" ").at(-1)}`);
    if (!field || result?.matches(".lab-revealed")) return;

    field.setCustomValidity(field.value.trim() ? "" : "First write what you expect. A guess is fine.");
    if (field.reportValidity()) field.readOnly = true;
    else event.stopPropagation();
  }

  /** @param {MouseEvent} event */
  function reveal(event) {
    const step = event.target instanceof Element && event.target.closest(".lab-reveal")?.closest("section");
    if (!step) return;
    step.classList.add("lab-revealed");

    // The button is gone, so the focus moves to the result.
    const result = step.querySelector(".lab-out") ?? step.querySelector(".lab-id");
    if (result instanceof HTMLElement) result.focus({ preventScroll: true });
  }

  /**
   * Hides what would give away a prediction: the checks of the demo before it, and what follows it, up to and including the
   * next step. A heading or the end of the sitting ends that sooner, because a reader may arrive there from elsewhere.
   * @param {Element} step
   * @param {Element | undefined} previous
   */
  function veil(step, previous) {
    /** @type {Element[]} */
    const after = [];
    for (let next = step.nextElementSibling; next?.matches(":not(h2, h3, .lab-sitting, .lab-predict)"); next = next.nextElementSibling) {
      after.push(next);
      // A reader who gets here has moved on.
      next.addEventListener("click", () => after.splice(0).forEach((block) => block.classList.remove("lab-veiled")));
      if (next.matches(".lab-step")) break;
    }

    const follow = () => {
      const isOpen = !step.matches(".lab-revealed");
      after.forEach((block) => block.classList.toggle("lab-veiled", isOpen));
      previous?.classList.toggle("lab-asks", isOpen && !previous.matches(".lab-exercise"));
    };
    new MutationObserver(follow).observe(step, { attributeFilter: ["class"] });
    follow();
  }

  /**
   * @param {string} tag
   * @param {object} properties
   * @param {(Node | string)[]} children
   */
  function element(tag, properties, ...children) {
    const created = Object.assign(document.createElement(tag), properties);
    created.append(...children);
    return created;
  }

  /**
   * Lists each chapter's sittings in the sidebar.
   * @param {{ chapter: string, anchor: string, number: string, core: boolean, minutes: number, question: string }[]} all
   */
  function listSittings(all) {
    const pathOf = (/** @type {boolean} */ core) => ({ className: core ? "lab-core" : "", title: core ? "core path" : "going deeper" });
    const badge = (/** @type {string} */ text) => element("span", { className: "lab-number" }, text);

    const links = [...document.querySelectorAll(".sidebar .chapter a")];
    const linkTo = (/** @type {string} */ chapter) => links.find((link) => `/${link.getAttribute("href")}`.endsWith(`/${chapter}.html`));

    for (const link of links) {
      // A milestone is on another page than the chapter that it ends.
      const own = all.filter(({ chapter, number }) => link === (linkTo(`chapter-${parseInt(number, 10)}`) ?? linkTo(chapter)));
      const items = own.map((sitting) => {
        const page = linkTo(sitting.chapter)?.getAttribute("href") ?? "";
        const item = element("a", { ...pathOf(sitting.core), href: `${page}#${sitting.anchor}` }, badge(sitting.number), " ", sitting.question);
        item.title += `, ${sitting.minutes} minutes`;
        Object.assign(item.dataset, { chapter: sitting.chapter, number: sitting.number, position: all.indexOf(sitting) });
        return item;
      });
      if (items.length) link.closest("li")?.append(element("div", { className: "lab-sittings" }, ...items));
    }

    const legend = [...new Set(all.map(({ core }) => core))].map((core) => {
      const minutes = all.reduce((sum, sitting) => sum + (sitting.core === core ? sitting.minutes : 0), 0);
      return element("span", pathOf(core), badge(`${pathOf(core).title}, ${Math.max(1, Math.round(minutes / 60))} h`));
    });
    document.querySelector(".sidebar .chapter")?.before(element("div", { className: "lab-paths" }, ...legend));
  }

  /**
   * mdBook turns the page on a left or right arrow. In the text, those keys belong to whatever has the focus.
   * @param {KeyboardEvent} event
   */
  function keepArrowKeys(event) {
    const isArrow = event.key === "ArrowLeft" || event.key === "ArrowRight";
    if (isArrow && event.target instanceof Element && event.target.matches("main *")) event.stopPropagation();
  }

  /** @param {ResizeObserverEntry[]} entries */
  function makeOverflowFocusable(entries) {
    for (const { target } of entries) {
      if (target.scrollWidth > target.clientWidth) target.setAttribute("tabindex", "0");
      else target.removeAttribute("tabindex");
    }
  }

  /** Copies collapsed text into the page while it's printed. Opening a quiz's choice instead would answer the question. */
  function printCollapsedText() {
    for (const details of document.querySelectorAll("main details:not([open])")) {
      const copy = document.createElement("div");
      for (const part of details.querySelectorAll(":scope > :not(summary)")) copy.append(part.cloneNode(true));

      details.after(copy);
      window.addEventListener("afterprint", () => copy.remove(), { once: true });
    }
  }

  /**
   * mdBook's index drops words without ASCII letters, so a query in another alphabet is looked up in the stored text.
   * @param {SearchIndex} prototype
   */
  function searchAnyAlphabet(prototype) {
    const searchIndex = prototype.search;
    prototype.search = function (query, options) {
      if (!/(?!\p{ASCII})\p{Letter}/u.test(query)) return searchIndex.call(this, query, options);

      const words = query.normalize().toLowerCase().split(/\s+/);
      const sections = Object.entries(this.documentStore.docs).map(([ref, doc]) => ({ ref, doc }));
      return sections.filter(({ doc }) => {
        const text = `${doc.title} ${doc.body}`.toLowerCase();
        return words.every((word) => text.includes(word));
      });
    };
  }

  /** mdBook's menu bar is no landmark, and its sidebar toggle is a label, which can't say whether the sidebar is open. */
  function repairMenuBar() {
    document.getElementById("mdbook-menu-bar")?.setAttribute("role", "banner");
    const label = document.getElementById("mdbook-sidebar-toggle");
    if (!label) return;

    const toggle = element("button", { type: "button", className: `${label.className} lab-toggle`, title: label.title }, ...label.childNodes);
    const mirror = () => ["aria-label", "aria-controls", "aria-expanded"].forEach((name) => toggle.setAttribute(name, label.getAttribute(name) ?? "false"));
    new MutationObserver(mirror).observe(label, { attributeFilter: ["aria-expanded"] });
    mirror();

    toggle.addEventListener("click", () => label.click());
    label.before(toggle);
    label.style.display = "none";
  }

  repairMenuBar();
  const sittings = document.querySelector(".lab-course")?.getAttribute("data-sittings");
  if (sittings) listSittings(JSON.parse(sittings));
  document.querySelectorAll("main .lab-step").forEach((step, index, all) => step.matches(".lab-predict") && veil(step, all[index - 1]));

  document.addEventListener("click", awaitPrediction, { capture: true });
  document.addEventListener("click", reveal);
  document.body.addEventListener("keydown", keepArrowKeys);
  if (!CSS.supports("selector(::details-content)")) window.addEventListener("beforeprint", printCollapsedText);
  if (elasticlunr) searchAnyAlphabet(elasticlunr.Index.prototype);

  // A search from the page's address may have finished before this script ran. mdBook repeats one only for a new term.
  const searchbar = document.getElementById("mdbook-searchbar");
  if (searchbar instanceof HTMLInputElement && /\P{ASCII}/u.test(searchbar.value)) {
    for (const term of [`${searchbar.value}.`, searchbar.value]) {
      searchbar.value = term;
      searchbar.dispatchEvent(new KeyboardEvent("keyup"));
    }
  }

  for (const yaml of document.querySelectorAll(".lab-yaml")) {
    yaml.classList.add("language-yaml");
    hljs?.highlightBlock(yaml);
    yaml.classList.remove("hljs");
  }

  // A reader has to see a whole command to type it. Text in columns still scrolls.
  for (const block of document.querySelectorAll("main pre > code")) {
    const text = block.textContent ?? "";
    block.classList.toggle("lab-commands", /^(\w*\$|docker|swarmlab) /m.test(text) && !/\S {3,}[^ #]/.test(text));
  }

  // mdBook gives the boxes of a checklist no label.
  for (const box of document.querySelectorAll("main li > input[type=checkbox]")) {
    box.setAttribute("aria-label", box.parentElement?.textContent ?? "");
  }

  const sizes = new ResizeObserver(makeOverflowFocusable);
  for (const area of document.querySelectorAll("main :is(.table-wrapper, figure, pre > code)")) sizes.observe(area);
})();
