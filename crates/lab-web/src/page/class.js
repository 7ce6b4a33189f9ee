// Joining a live class, and raising a hand in it.

import { html, nothing } from "lit-html";
import { perform, request } from "./connection.js";
import { CHAPTER, IS_HOMEWORK, openHandout, pageTarget } from "./lab.js";
import { ROOT } from "./site.js";
import { state, update } from "./state.js";
import { button, findAll, message, onSubmit } from "./widgets.js";

/** @import { View } from "./widgets.js" */

/**
 * @typedef {{ address: string, title: string, notice: string, chapter: string | null }} Found
 * @typedef {{ found?: Found, busy?: boolean, error?: string }} Joining
 */

/** @returns {View} */
export function handButton() {
  const joined = state.board.class;
  if (!joined) {
    return nothing;
  }

  const { handUp, title } = joined;
  return button(handUp ? "Lower hand" : "Raise hand", () => perform({ do: "hand", up: !handUp }), { primary: handUp, title });
}

/** @returns {View} */
export function classDialog() {
  if (!state.joining) {
    return nothing;
  }

  const { found, busy } = state.joining;
  const joined = state.board.class;
  if (joined && !busy) {
    return html`<h2>${joined.title}</h2>
      <p>You're in this class as ${joined.name}. Leaving it deletes the data that you sent.</p>
      <div class="wb-actions">${button("Close", close)} ${button("Leave the class", leave)}</div>`;
  }

  if (!found) {
    return formView("Continue", ({ address }) => find(address), html`<h2>Join a class</h2>
      <label>The address and code from your teacher
        <input name="address" required placeholder="192.168.1.20/XXXX-XXXX-XXXX-XXXX-XXXX" autocomplete="off" spellcheck="false">
      </label>`);
  }

  return formView("Join", ({ name }) => join(found, name), html`<h2>${found.title}</h2>
    <p>${message(found.notice)}</p>
    <label>Your name <input name="name" required autocomplete="name"></label>`);
}

/**
 * @param {string} label
 * @param {(fields: Record<string, string>) => unknown} action
 * @param {View} content
 * @returns {View}
 */
function formView(label, action, content) {
  const { busy, error } = state.joining ?? {};
  return html`<form @submit=${onSubmit((fields) => busy || action(fields))}>
    ${content}
    <p class="wb-failure" role="alert">${error ? message(error) : nothing}</p>
    <div class="wb-actions">
      ${button("Cancel", close)}
      <button class="wb-button wb-primary" aria-disabled=${busy || nothing}>${busy ? "Connecting…" : label}</button>
    </div>
  </form>`;
}

function close() {
  update({ joining: null });
}

/** @param {string} entered The address, or the whole command that the teacher shows. */
async function find(entered) {
  const address = entered.replace(/^.*--class[ =]+/, "");
  update({ joining: { busy: true } });
  const { value, error } = await request({ do: "find-class", address });

  if (value && !value.chapter && !openHandout()) {
    const advice = `This class is working on the assignment \`${value.title}\`. Open its handout under Homework, and join from there.`;
    update({ joining: state.joining && { error: advice } });
    return;
  }
  await update({ joining: state.joining && { found: value && { ...value, address }, error } });
  findAll(".wb-dialog input")[0]?.focus();
}

/**
 * @param {Found} found
 * @param {string} name
 */
async function join(found, name) {
  const { address, chapter } = found;
  update({ joining: { found, busy: true } });
  const { value, error } = await request({ do: "join-class", address, name, ...(chapter ? { chapter } : pageTarget()) });
  if (value === undefined) {
    update({ joining: state.joining && { found, error } });
    return;
  }

  close();
  if (chapter && (IS_HOMEWORK || chapter !== CHAPTER)) {
    location.assign(new URL(`${encodeURIComponent(chapter)}.html`, ROOT));
  }
}

function leave() {
  close();
  perform({ do: "leave-class" });
}
