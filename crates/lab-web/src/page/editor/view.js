// The editor pane: a node's files on the left, and the open file on the right.

import { html, nothing } from "lit-html";
import { isReady } from "../lab.js";
import { onUpdate, state, update } from "../state.js";
import { button, findAll, onSubmit } from "../widgets.js";
import { isVisible, showPane } from "../workbench/layout.js";
import { FIXTURES, discard, enterLab, keepDrafts, keyOf, open, refresh, resolve, save } from "./files.js";

/** @import { View } from "../widgets.js" */

/** @type {Promise<typeof import("./codemirror.js") | void> | undefined} */
let library;
let wasActive = false;
/** @type {{ node: string, path: string } | null} What to open once the editor is ready. */
let wanted = null;

export function mountEditor() {
  keepDrafts();
  onUpdate(() => {
    const { chapter = "", nodes = [] } = state.board.lab ?? {};
    const isActive = isVisible("editor") && isReady();
    if (isActive && chapter !== state.editor.chapter) {
      enterLab(chapter, nodes);
    } else if (isActive && !wasActive) {
      refresh();
    }
    wasActive = isActive;

    if (isActive && wanted) {
      choose(wanted.path, wanted.node);
      wanted = null;
    }

    if (state.editor.file) {
      showText();
    }
  });
}

/** @returns {Promise<typeof import("./codemirror.js") | void>} */
async function showText() {
  library ??= import("./codemirror.js").catch(() => update({ error: "The editor couldn't be loaded. Reload the page." }));
  const textArea = await library;
  if (state.editor.file) {
    textArea?.showFile(state.editor.file, findAll(".wb-text")[0]);
  }
  return textArea;
}

/** @returns {View} */
export function editorView() {
  const { file } = state.editor;
  if (!file && !isReady()) {
    return html`<p class="wb-empty">While a lab is running, you can edit its nodes' files here.</p>`;
  }

  return html`<div class="wb-editor-body" @keydown=${onKey} @pointerenter=${refresh} @focusin=${onFocus}>
    ${filesView()}
    <div class="wb-document">
      ${file ? toolbarView(file) : html`<p class="wb-empty">Choose a file, or enter a name such as stack.yml to create one.</p>`}
      <div class="wb-text" ?hidden=${!file}></div>
      <div class="wb-editor-message" role="status">${messageView()}</div>
    </div>
  </div>`;
}

/** @returns {View} */
function filesView() {
  const { chapter, node, directory, names } = state.editor;
  const prefix = keyOf({ chapter, node, path: directory });
  const drafts = Object.keys(state.drafts).filter((key) => key.startsWith(prefix));
  const entries = [...new Set([...names, ...drafts.map((key) => key.slice(prefix.length))])].sort();
  const shortcuts = [directory === "/" ? [] : "../", directory === FIXTURES ? "/root/" : FIXTURES].flat();

  /** @param {{ target: HTMLSelectElement }} event */
  const selectNode = ({ target }) => open("~", target.value);
  return html`<div class="wb-files">
    <select aria-label="Node" @change=${selectNode}>
      ${(state.board.lab?.nodes ?? [node]).map((name) => html`<option .selected=${name === node}>${name}</option>`)}
    </select>
    <form @submit=${onSubmit(({ path }) => choose(path))}>
      <input name="path" aria-label="Open or create a file" placeholder="Open or create…" required
        autocomplete="off" autocapitalize="off" spellcheck="false">
    </form>
    <p title=${directory}>${directory}</p>
    <ul aria-label="Files">${[...entries, ...shortcuts].map((name) => entryView(name, prefix + name))}</ul>
  </div>`;
}

/**
 * @param {string} name
 * @param {string} key
 * @returns {View}
 */
function entryView(name, key) {
  const { file } = state.editor;
  return html`<li><button type="button" class=${name.endsWith("/") ? "wb-directory" : ""} title=${name}
    aria-current=${Boolean(file && keyOf(file) === key)} @click=${() => choose(name)}>${name}${state.drafts[key] ? " •" : ""}</button></li>`;
}

/**
 * @param {import("./files.js").OpenFile} file
 * @returns {View}
 */
function toolbarView({ node, path, text, saved, version }) {
  const isModified = text !== saved;
  const unmodified = version ? "saved" : "new file";
  return html`<div class="wb-toolbar">
    <span class="wb-file-name" role="status">${node}:${path}, ${isModified ? "not saved" : unmodified}</span>
    <span class="wb-editor-keys"><kbd>Esc</kbd> <kbd>Tab</kbd> leaves</span>
    ${button("Discard", discard, { busy: !isModified, title: "Return to the saved text" })}
    ${button(path.startsWith(FIXTURES) ? "Save a copy in /root" : "Save", save, { primary: isModified, title: "Ctrl+S" })}
  </div>`;
}

/** @returns {View} */
function messageView() {
  const { error, problem, file } = state.editor;
  if (error) {
    return html`<p>${error}</p>`;
  }
  if (!problem || !file) {
    return nothing;
  }
  return html`<p>${button(`Line ${problem.line}`, async () => (await showText())?.focus(problem.line))} ${problem.message}</p>`;
}

/**
 * Shows the editor with a file, and gives it the focus.
 * @param {string} node
 * @param {string} path Absolute.
 */
export async function openInEditor(node, path) {
  await showPane("editor");
  // The server confirms that a lab has started before it lists the lab as ready.
  wanted = { node, path };
  update({ hasCoveredPicture: true });
}

/**
 * @param {string} name
 * @param {string} [node]
 */
async function choose(name, node) {
  const path = resolve(name);
  await open(name, node);
  if (state.editor.error) {
    return;
  }

  findAll(".wb-files")[0]?.querySelector("form")?.reset();
  if (state.editor.file?.path === path) {
    (await showText())?.focus();
  }
}

/** @param {FocusEvent & { currentTarget: Element, relatedTarget: Element | null }} event */
function onFocus({ currentTarget, relatedTarget }) {
  if (!currentTarget.contains(relatedTarget)) {
    refresh();
  }
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  if ((event.ctrlKey || event.metaKey) && event.key.toLowerCase() === "s") {
    event.preventDefault();
    save();
  }
}
