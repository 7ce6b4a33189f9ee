// A handout's written questions and the message to the teacher. What the student types is saved in the answer sheet.

import { html, nothing } from "lit-html";
import { unsafeHTML } from "lit-html/directives/unsafe-html.js";
import { NOT_CONNECTED, request } from "../connection.js";
import { update } from "../state.js";

/** @import { Handout } from "../protocol.js" */
/** @import { View } from "../widgets.js" */

const MESSAGE = "message";
const SAVE_DELAY_MS = 600;
const RETRY_DELAY_MS = 1000;
/** `classroom::sheet::prose::MAX_CHARS` */
const MAX_CHARS = 20000;

/** @type {Map<string, { handout: string, question: string, text: string }>} By question. */
const unsaved = new Map();
/** @type {Set<string>} The questions that have been answered in this page. */
const edited = new Set();
let saving = Promise.resolve(true);
let timer = 0;

window.addEventListener("beforeunload", (event) => {
  if (unsaved.size) {
    event.preventDefault();
  }
});

/**
 * @param {Handout} handout
 * @returns {View}
 */
export function writtenView({ key, questions }) {
  // A machine that an earlier online book saved can't store them.
  if (!questions) {
    return nothing;
  }

  const asked = questions.filter(({ id }) => id !== MESSAGE);
  const message = questions.find(({ id }) => id === MESSAGE)?.answer ?? "";
  return html`${asked.map(({ id, prompt, answer }, at) => html`${unsafeHTML(prompt)}${box(key, id, `Answer to question ${at + 1}`, answer)}`)}
    <h2>To your teacher</h2>
    <p>If there is anything that your teacher should know about your work, write it here.</p>
    ${box(key, MESSAGE, "Message to your teacher", message)}`;
}

/** @returns {Promise<boolean>} Whether everything that was typed is now in the sheet. */
export function saveWritten() {
  saving = saving.then(saveAll);
  return saving;
}

/** @returns {Promise<boolean>} */
async function saveAll() {
  for (const [question, answer] of unsaved) {
    const { error } = await request({ do: "write-answer", ...answer });
    if (error === NOT_CONNECTED) {
      saveAfter(RETRY_DELAY_MS);
    }
    if (error) {
      update({ error });
      return false;
    }
    if (unsaved.get(question) === answer) {
      unsaved.delete(question);
      update({});
    }
  }
  return true;
}

/** @param {number} delay A pending save isn't put off, so that whoever types until time is up loses at most this much. */
function saveAfter(delay) {
  timer ||= window.setTimeout(() => {
    timer = 0;
    saveWritten();
  }, delay);
}

/**
 * @param {string} handout
 * @param {string} question
 * @param {string} label
 * @param {string} saved Shown only until the student types.
 * @returns {View}
 */
function box(handout, question, label, saved) {
  /** @param {Event & { currentTarget: HTMLTextAreaElement }} event */
  const onInput = ({ currentTarget }) => {
    unsaved.set(question, { handout, question, text: currentTarget.value });
    edited.add(question);
    saveAfter(SAVE_DELAY_MS);
    update({});
  };
  const status = unsaved.has(question) ? "Not saved yet" : "Saved";

  // mdBook would turn the page at an arrow key.
  return html`<textarea class="wb-written" name=${question} aria-label=${label} rows=${question === MESSAGE ? 2 : 5} maxlength=${MAX_CHARS}
    .defaultValue=${saved} @input=${onInput} @keydown=${(/** @type {Event} */ event) => event.stopPropagation()}></textarea>
    <p class="wb-saved">${edited.has(question) || saved ? status : nothing}</p>`;
}
