// Exports and imports the reader's work. The page adds what only the browser knows: quiz results and unsaved files.

import { saveFile } from "../bytes.js";
import { machine, perform } from "../connection.js";
import { load } from "../online/saved.js";
import { IS_ONLINE } from "../site.js";
import { state, update } from "../state.js";
import { remember } from "../storage.js";

/** @import { Work } from "../protocol.js" */

/** The server's limit. See `lab_learner::work`. */
const MAX_MIB = 32;
/** How long the online book's machine may take before the page's own copy is exported instead. */
const MACHINE_TIMEOUT_MS = 10000;
const NO_WORK = { format_version: 1, chapters: {}, files: {}, left_out: [] };

export async function exportWork() {
  const work = await (IS_ONLINE ? onlineWork() : perform({ do: "export-work" }));
  if (!work) {
    return;
  }

  const browser = { quizzes: state.quizzes, drafts: state.drafts };
  saveFile("swarmlab-work.json", "application/json", JSON.stringify({ ...work, browser }, null, 1));
  update({ notice: work.left_out.length ? ["These files were left out:", ...work.left_out].join("\n") : null });
}

/** @returns {Promise<Work>} Even if the machine doesn't start or respond. */
async function onlineWork() {
  const autosave = machine()?.autosave;
  const timeout = new Promise((resolve) => window.setTimeout(resolve, MACHINE_TIMEOUT_MS));
  const current = autosave && (await Promise.race([perform({ do: "export-work" }), timeout]));
  return current ?? autosave?.work ?? (await load()).work ?? NO_WORK;
}

/** @param {File} file */
export async function importWork(file) {
  const text = file.size > MAX_MIB << 20 ? "" : await file.text().catch(() => "");
  const work = parse(text);
  if (!work) {
    update({ error: `\`${file.name}\` is damaged, or isn't exported work (JSON of up to ${MAX_MIB} MiB). Nothing was changed. Export your work again.` });
    return;
  }
  if ((await perform({ do: "import-work", name: file.name, text })) === undefined) {
    return;
  }

  const quizzes = { ...state.quizzes, ...wellFormed(work.browser?.quizzes, { right: 0, questions: 0, chosen: [] }) };
  const drafts = { ...wellFormed(work.browser?.drafts, { chapter: "", node: "", path: "", text: "", saved: "" }), ...state.drafts };
  remember("quizzes", quizzes);
  remember("drafts", drafts);
  update({ quizzes, drafts, hints: {}, verdicts: {}, notice: "Your work has been imported. Start a chapter's lab to continue it." });
}

/**
 * @param {string} text
 * @returns {any} Null unless it's JSON.
 */
function parse(text) {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

/**
 * @param {object | undefined} entries
 * @param {object} example
 * @returns {Record<string, any>} The entries whose fields have the types of the example's.
 */
function wellFormed(entries, example) {
  const fields = Object.entries(example);
  const matches = (/** @type {any} */ entry) => fields.every(([name, value]) => entry?.[name]?.constructor === value.constructor);
  return Object.fromEntries(Object.entries(entries ?? {}).filter(([, entry]) => matches(entry)));
}
