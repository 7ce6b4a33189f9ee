// Lists, opens and saves a node's files. Unsaved text is a draft, which is kept until it's saved or discarded.

import { request } from "../connection.js";
import { isReady } from "../lab.js";
import { ask, state, update } from "../state.js";
import { recall, remember } from "../storage.js";

/**
 * @typedef {object} OpenFile
 * @property {string} chapter The lab that the file belongs to.
 * @property {string} node
 * @property {string} path The absolute path.
 * @property {string} text The edited text, with LF line endings.
 * @property {string} saved The text as it was last read or saved.
 * @property {boolean} crlf Whether the file has CRLF line endings.
 * @property {string | null} version The version that saving replaces, or null for a new file.
 *
 * @typedef {{ line: number, message: string }} Problem What `docker stack deploy` would refuse.
 *
 * @typedef {object} Editor
 * @property {string} chapter
 * @property {string} node
 * @property {string} directory An absolute path that ends in a slash.
 * @property {string[]} names The directory's entries. Those of directories end in a slash.
 * @property {OpenFile | null} file
 * @property {Problem | null} problem
 * @property {string | null} error
 *
 * @typedef {{ is: "file", path: string, text: string, version: string | null } | { is: "directory", names: string[] }
 *   | { is: "saved" | "conflict", version: string } | { is: "error", message: string }} Reply See `lab_learner::text_file`.
 */

const HOME = "/root/";
/** The chapter's own files, which are read-only. */
export const FIXTURES = "/lab/";
const MAX_BYTES = 256 * 1024;
/** Where release 0.2.0 kept its one draft, in session storage. */
const LEGACY_DRAFT = "swarmlab-editor";

let areDraftsStored = true;
/** Requests run one after another, so that each sees the version that the previous one left. */
let queue = Promise.resolve();

export function keepDrafts() {
  adoptLegacyDraft();
  window.addEventListener("beforeunload", (event) => {
    if (!areDraftsStored && Object.keys(state.drafts).length) {
      event.preventDefault();
    }
  });
}

/**
 * @param {{ chapter: string, node: string, path: string }} file
 * @returns {string}
 */
export function keyOf({ chapter, node, path }) {
  return `${chapter}/${node}:${path}`;
}

/**
 * Switches to a lab's files, and reopens the one that was open there.
 * @param {string} chapter
 * @param {string[]} nodes
 */
export function enterLab(chapter, nodes) {
  const last = recall("editor", { chapter: "", node: "", path: "" });
  const resumes = last.chapter === chapter && nodes.includes(last.node);
  setEditor({ chapter, node: resumes ? last.node : nodes[0], directory: HOME, names: [], file: null });
  open(resumes ? last.path : HOME);
}

/**
 * Opens a file, which needn't exist yet, or lists a directory.
 * @param {string} name Absolute, or relative to the listed directory.
 * @param {string} [node]
 * @returns {Promise<void>}
 */
export function open(name, node = state.editor.node) {
  return enqueue(async () => {
    const path = resolve(name);
    const reply = await call({ node, path });
    if (reply.is === "error") {
      setEditor({ error: reply.message });
    } else if (reply.is === "directory" || name.endsWith("/")) {
      setEditor({ node, directory: path.replace(/\/?$/, "/"), names: "names" in reply ? reply.names : [], error: null });
    } else if (reply.is === "file") {
      show(node, reply);
      setEditor({ node, directory: path.replace(/[^/]*$/, ""), error: null });
      enqueue(list);
    }
  });
}

/** Catches up with what was done in a terminal. */
export function refresh() {
  enqueue(async () => {
    const { file } = state.editor;
    const reply = file && (await call({ node: file.node, path: file.path }));
    const isCurrent = reply?.is === "file" && reply.version === file?.version && file?.text === file?.saved;
    if (file && reply?.is === "file" && !isCurrent) {
      show(file.node, reply);
    }
    await list();
  });
}

/** @param {Partial<OpenFile>} changes */
export function edit(changes) {
  if (state.editor.file) {
    const file = { ...state.editor.file, ...changes };
    setEditor({ file, error: null });
    storeDraft(file);
  }
}

export function save() {
  enqueue(() => (state.editor.file?.path.startsWith(FIXTURES) ? writeCopy(state.editor.file) : write()));
}

export async function discard() {
  const { file } = state.editor;
  if (file && (await ask(`Discard your unsaved changes to \`${file.path}\`?`, "Discard changes"))) {
    edit({ text: file.saved });
    refresh();
  }
}

/**
 * Has the server load a YAML file as `docker stack deploy` would.
 * @param {string} text
 * @returns {Promise<Problem | null>}
 */
export async function findProblem(text) {
  const applies = isReady() && isYaml(state.editor.file?.path ?? "") && text.length <= MAX_BYTES;
  const problem = (applies && (await request({ do: "lint", text })).value) || null;
  if (text === state.editor.file?.text) {
    setEditor({ problem });
  }
  return problem;
}

/**
 * @param {string} path
 * @returns {boolean}
 */
export function isYaml(path) {
  return /\.ya?ml$/i.test(path);
}

/** @param {Partial<Editor>} changes */
function setEditor(changes) {
  update({ editor: { ...state.editor, ...changes } });
}

/**
 * @param {() => Promise<void>} operation
 * @returns {Promise<void>}
 */
function enqueue(operation) {
  queue = queue.then(operation).catch(reportError);
  return queue;
}

/**
 * @param {{ node: string, path: string, text?: string, version?: string | null }} fields
 * @returns {Promise<Reply>}
 */
async function call(fields) {
  const { value, error } = isReady() ? await request({ do: "file", chapter: state.editor.chapter, ...fields }) : {};
  return value ?? { is: "error", message: error ?? "The lab isn't running. Start it, then try again." };
}

/**
 * @param {string} name
 * @returns {string} An absolute path without `.` and `..`, so that a file has only one draft.
 */
export function resolve(name) {
  const expanded = name.replace(/^~(\/|$)/, HOME);
  const parts = [];
  for (const part of (expanded.startsWith("/") ? expanded : state.editor.directory + expanded).split("/")) {
    if (part === "..") {
      parts.pop();
    } else if (part && part !== ".") {
      parts.push(part);
    }
  }
  return `/${parts.join("/")}`;
}

async function list() {
  const reply = await call({ node: state.editor.node, path: state.editor.directory });
  if (reply.is !== "error") {
    setEditor({ names: reply.is === "directory" ? reply.names : [] });
  }
}

/**
 * Shows a file that was read, or its draft if it has one.
 * @param {string} node
 * @param {{ path: string, text: string, version: string | null }} read
 */
function show(node, { path, text, version }) {
  const place = { chapter: state.editor.chapter, node, path };
  const saved = text.replace(/\r\n?/g, "\n");
  const file = state.drafts[keyOf(place)] ?? { ...place, text: saved, saved, version, crlf: text.includes("\r\n") };

  setEditor({ file, problem: file.text === state.editor.file?.text ? state.editor.problem : null });
  remember("editor", place);
}

/**
 * Continues editing one of the chapter's files as a copy in the home directory.
 * @param {OpenFile} file
 */
async function writeCopy(file) {
  const place = { chapter: file.chapter, node: file.node, path: file.path.replace(/^.*\//, HOME) };
  if (state.drafts[keyOf(place)]) {
    setEditor({ error: `Not saved: ${place.path} has unsaved changes of its own. Save or discard those first.` });
    return;
  }

  edit({ ...place, saved: "", version: null });
  storeDraft({ ...file, text: file.saved });
  remember("editor", place);
  setEditor({ node: file.node, directory: HOME });
  await write();
}

/** @returns {Promise<void>} */
async function write() {
  const { file } = state.editor;
  if (!file) {
    return;
  }

  const text = withLineEndings(withFinalNewline(file.text), file.crlf);
  if (new Blob([text]).size > MAX_BYTES) {
    setEditor({ error: `Not saved: the editor's limit is ${MAX_BYTES / 1024} KiB.` });
    return;
  }

  const reply = await call({ node: file.node, path: file.path, text, version: file.version });
  if (reply.is === "error") {
    setEditor({ error: `Not saved: ${reply.message}` });
  } else if (reply.is === "saved") {
    edit({ saved: file.text, version: reply.version });
    await list();
  } else if (reply.is === "conflict" && (await mayOverwrite(file))) {
    edit({ version: reply.version });
    await write();
  }
}

/**
 * Asks the reader only if saving would lose text. A file also gets a new version when a rebuilt lab restores it.
 * @param {OpenFile} file
 * @returns {Promise<boolean>}
 */
async function mayOverwrite({ node, path, text, saved, crlf }) {
  const current = await call({ node, path });
  const known = [saved, withFinalNewline(saved), withFinalNewline(text)].map((one) => withLineEndings(one, crlf));
  if (current.is === "file" && known.includes(current.text)) {
    return true;
  }
  return ask(`${node} has another version of \`${path}\`.`, "Overwrite it");
}

/**
 * Tools such as `cat` and `read` expect the last line to end in a newline.
 * @param {string} text
 * @returns {string}
 */
function withFinalNewline(text) {
  return text.replace(/([^\n])$/, "$1\n");
}

/**
 * @param {string} text With LF line endings.
 * @param {boolean} crlf
 * @returns {string}
 */
function withLineEndings(text, crlf) {
  return crlf ? text.replaceAll("\n", "\r\n") : text;
}

/** @param {OpenFile} file */
function storeDraft(file) {
  const drafts = { ...state.drafts, [keyOf(file)]: file };
  if (file.text === file.saved) {
    delete drafts[keyOf(file)];
  }
  areDraftsStored = remember("drafts", drafts);
  update({ drafts });
}

/**
 * All tabs show the same draft, so none overwrites what was typed in another.
 * @param {Record<string, OpenFile>} drafts
 */
export function followDrafts(drafts) {
  update({ drafts });

  const { file } = state.editor;
  if (file && state.drafts[keyOf(file)]) {
    setEditor({ file: state.drafts[keyOf(file)] });
  } else if (file && file.text !== file.saved) {
    refresh();
  }
}

function adoptLegacyDraft() {
  try {
    const file = JSON.parse(sessionStorage.getItem(LEGACY_DRAFT) ?? "null");
    if (file && file.text !== file.saved) {
      storeDraft(file);
      remember("editor", { chapter: file.chapter, node: file.node, path: file.path });
    }
    if (areDraftsStored) {
      sessionStorage.removeItem(LEGACY_DRAFT);
    }
  } catch {
    // A browser without storage has no draft.
  }
}
