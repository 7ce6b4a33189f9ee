// The page's one state. Actions change it with `update`, and every view is then rendered from it.

import { recall } from "./storage.js";

/** @import { Board, Handout, Progress, Verdict } from "./protocol.js" */
/** @typedef {"terminal" | "cluster" | "editor"} Pane */

/** Sizes are percentages: the workbench's of the window, and the upper pane's of the workbench. */
export const DEFAULT_LAYOUT = {
  openBesideLabs: true,
  openElsewhere: false,
  width: 64,
  clusterHeight: 36,
  editorHeight: 56,
  upperPane: /** @type {"cluster" | "editor"} */ ("cluster"),
  maximized: /** @type {Pane | ""} */ (""),
  firstTerminal: "",
  secondTerminal: "",
  wrapLines: false,
  screenReader: false,
};

export const state = {
  /** @type {Board} What the server has published. */
  board: {},
  /** @type {Progress | null} This page's part of the board, which is kept while the server follows another tab. */
  progress: null,
  /** @type {Handout | { key: string, error: string } | null} Likewise. */
  handout: null,
  /** @type {"idle" | "connected" | "lost"} */
  connection: "idle",
  /** @type {string | null} How far the online book's machine has loaded. */
  loading: null,
  /** @type {string | null} */
  error: null,
  /** @type {string | null} A message that isn't an error. */
  notice: null,
  /** @type {string | null} Why the online book can't save. */
  storageProblem: null,
  /** @type {string | null} Why its saved machine isn't running in this page. */
  pausedBecause: null,
  /** @type {{ text: string, action: string, answer: (agreed: boolean) => void } | null} */
  question: null,

  layout: recall("layout", DEFAULT_LAYOUT),
  /** @type {Pane | ""} The pane that covers the text on a narrow screen. */
  phonePane: "",
  /** Whether a step or `edit` has opened the editor in place of the picture. The next **Run** brings the picture back. */
  hasCoveredPicture: false,
  /** @type {string | null} The step that the reader is at. */
  reading: null,
  /** @type {string[]} What the text on screen points at in the picture, such as `node worker2`. */
  watched: [],
  /** @type {Record<string, Verdict | "checking" | undefined>} By `CHAPTER/STEP`. */
  verdicts: {},
  /** @type {Record<string, number>} The number of hints taken in this page, by step. */
  hints: {},
  /** @type {Record<string, import("./text/quiz.js").Result | undefined>} By page. */
  quizzes: recall("quizzes", {}),
  /** @type {import("./picture/view.js").PictureUi} */
  picture: {},

  /** @type {Record<string, import("./editor/files.js").OpenFile>} The files with unsaved changes. */
  drafts: recall("drafts", {}),
  /** @type {import("./editor/files.js").Editor} */
  editor: { chapter: "", node: "", directory: "/root/", names: [], file: null, problem: null, error: null },

  /** @type {import("./class.js").Joining | null} The dialog for a live class. */
  joining: null,
  /** @type {StorageEstimate | null} The dialog "Your work". */
  workDialog: null,
  /** @type {import("./online/preview.js").Preview | null} The dialog for a published port. */
  preview: null,
};

/** @type {(() => void)[]} */
const renderers = [];
let isScheduled = false;

/**
 * Registers a function that makes a part of the page match the state.
 * @param {() => void} renderer
 */
export function onUpdate(renderer) {
  renderers.push(renderer);
}

/**
 * @param {Partial<typeof state>} changes
 * @returns {Promise<void>} Resolves once the page shows the changes.
 */
export function update(changes) {
  Object.assign(state, changes);
  if (!isScheduled) {
    isScheduled = true;
    queueMicrotask(() => {
      isScheduled = false;
      renderers.forEach((renderer) => renderer());
    });
  }
  return Promise.resolve();
}

/**
 * Asks the reader to confirm something.
 * @param {string} text
 * @param {string} action The label of the button that agrees.
 * @returns {Promise<boolean>}
 */
export function ask(text, action) {
  state.question?.answer(false);
  return new Promise((resolve) => {
    /** @param {boolean} agreed */
    const answer = (agreed) => update({ question: null }).then(() => resolve(agreed));
    update({ question: { text, action, answer } });
  });
}
