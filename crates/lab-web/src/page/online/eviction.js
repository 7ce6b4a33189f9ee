// Asks the browser not to delete the reader's work, and says when it still may.

/** Every browser on an iPad or iPhone has Safari's engine, and its rules for storage. */
const IS_WEBKIT = navigator.vendor.startsWith("Apple");
/** Firefox passes a request for persistent storage on to the reader. Other browsers decide silently, and may agree later. */
const PROMPTS = navigator.userAgent.includes("Firefox/");
const SEVEN_DAYS = "Safari, like other browsers on an iPad or iPhone, deletes your work if you don't use this site for seven days.";

let isPersistent = false;

/** @param {{ mayPrompt: boolean }} options */
export async function requestPersistence({ mayPrompt }) {
  if (mayPrompt || !PROMPTS) {
    isPersistent = Boolean(await navigator.storage?.persist?.().catch(() => false));
  }
}

/** @returns {string | null} A warning, if this browser deletes the work after a fixed time. */
export function evictionWarning() {
  return IS_WEBKIT && !isPersistent ? `${SEVEN_DAYS} Before a break, choose Export under “Your work”.` : null;
}
