// What a page shows in a hosted class: whose seat it is, whether the teacher is looking, and an exam's clock.

import { html, nothing } from "lit-html";
import { IS_HOSTED } from "./site.js";
import { onUpdate, state } from "./state.js";

/** @import { View } from "./widgets.js" */

const POLL_MS = 1000;
/** From here on, the clock is red. */
const LAST_SECONDS = 300;

let isAsking = false;

export function mountSeat() {
  if (IS_HOSTED) {
    onUpdate(leaveIfClosed);
  }
}

/** @returns {View} */
export function seatView() {
  const { seat } = state.board;
  if (!seat) {
    return nothing;
  }

  return html`<div class="wb-seat">
    <span>${seat.name}</span>
    <span class="wb-watched" role="status">${seat.isWatched ? "Your teacher is looking at your workbench." : nothing}</span>
    ${seat.exam ? clockView(seat.exam.secondsLeft) : nothing}
  </div>`;
}

/**
 * @param {number} seconds
 * @returns {View}
 */
function clockView(seconds) {
  const hours = Math.floor(seconds / 3600);
  const time = `${hours ? `${hours}:` : ""}${new Date(seconds * 1000).toISOString().slice(14, 19)}`;
  // Only the host knows the time, and it gives back what it has lost itself.
  const text = state.connection === "lost" ? "–:–" : `${time} left`;
  return html`<b class="wb-clock" role="timer" ?data-short=${seconds <= LAST_SECONDS}>${text}</b>`;
}

/** Loads what the host now has at this address, once the exam is over or the link has been replaced. */
async function leaveIfClosed() {
  if (isAsking || !(state.connection === "lost" || state.board.seat?.exam?.secondsLeft === 0)) {
    return;
  }

  isAsking = true;
  const answer = await fetch(new URL("open", import.meta.url)).catch(() => null);
  if (answer?.status === 404 || (await answer?.text().catch(() => "")) === "false") {
    // An answer that isn't saved can no longer be, so there is no point in asking the student to stay.
    window.addEventListener("beforeunload", (event) => event.stopImmediatePropagation(), { capture: true });
    location.reload();
    return;
  }
  window.setTimeout(() => {
    isAsking = false;
    leaveIfClosed();
  }, POLL_MS);
}
