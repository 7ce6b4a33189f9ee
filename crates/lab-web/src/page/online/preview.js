// Shows what a published port serves, in a dialog. The browser can't connect to the emulated machine, so requests go
// over its serial line. A web page from the lab is sandboxed, so it can't reach the book's storage.

import { html, nothing } from "lit-html";
import { fromBase64 } from "../bytes.js";
import { request } from "../connection.js";
import { state, update } from "../state.js";
import { button, message, onSubmit } from "../widgets.js";

/** @import { View } from "../widgets.js" */
/**
 * @typedef {{ port: number, node?: string, path: string }} Address
 * @typedef {{ status: number, type: string | null, location: string | null, base64: string }} Fetched
 * @typedef {{ address: Address, value?: Fetched, error?: string }} Preview
 */

const MAX_REDIRECTS = 5;
const POLICY = "default-src 'unsafe-inline' 'unsafe-eval' data: blob:";
const INCOMPLETE = "This page loads scripts, styles or images from other files, which the online book can't do. To see all of it, install swarmlab.";

/** @type {Promise<unknown>} Keeps a page from flooding the machine with requests. */
let lastFetch = Promise.resolve();

/** @param {Address} address */
export async function openPreview(address) {
  const waiting = { address };
  window.addEventListener("message", serveFrame);
  update({ preview: waiting });

  const preview = await fetchPort(address);
  if (state.preview === waiting) {
    update({ preview });
  }
}

/** @returns {View} */
export function previewDialog() {
  if (!state.preview) {
    return nothing;
  }

  const { address, value, error } = state.preview;
  return html`<form class="wb-actions" @submit=${onSubmit(({ path }) => openPreview(follow({ ...address, path: "/" }, path)))}>
      <label for="wb-path">${address.node ?? "localhost"}:${address.port}</label>
      <input id="wb-path" name="path" .value=${address.path} autocomplete="off" spellcheck="false">
      <button class="wb-button wb-primary">Load</button> ${button("Close", () => update({ preview: null }))}
    </form>
    <p role="status">${value ? `Status ${value.status}` : message(error ?? "Loading…")}</p>
    ${value ? bodyView(value) : nothing}`;
}

/**
 * @param {Fetched} fetched
 * @returns {View}
 */
function bodyView({ type, base64 }) {
  if (type?.startsWith("image/")) {
    return html`<img src="data:${type};base64,${base64}" alt="The response">`;
  }

  const text = new TextDecoder().decode(fromBase64(base64));
  if (!type?.startsWith("text/html")) {
    return html`<pre tabindex="0">${text}</pre>`;
  }

  const parts = new DOMParser().parseFromString(text, "text/html").querySelector("[src]:not([src^='data:']), link[rel=stylesheet]");
  const page = `<meta http-equiv="Content-Security-Policy" content="${POLICY}"><script>(${relayRequests})()</script>${text}`;
  return html`${parts ? html`<p class="wb-warning">${INCOMPLETE}</p>` : nothing}
    <iframe title="The response" sandbox="allow-scripts allow-forms" srcdoc=${page}></iframe>`;
}

/** Runs inside the frame, where it passes links and calls of `fetch` to `serveFrame`. */
function relayRequests() {
  history.replaceState = history.pushState = () => {};

  window.fetch = (link, { method = "GET" } = {}) => new Promise((resolve, reject) => {
    if (method.toUpperCase() !== "GET") {
      throw new TypeError("The online book can only send GET requests.");
    }
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = ({ data }) => (data.body ? resolve(new Response(data.body.length ? data.body : null, data)) : reject(new TypeError(data.error)));
    parent.postMessage(String(link), "*", [port2]);
  });

  window.addEventListener("click", (event) => {
    const link = event.target instanceof Element && event.target.closest("a")?.getAttribute("href");
    if (link && !event.defaultPrevented) {
      event.preventDefault();
      parent.postMessage(link, "*");
    }
  });
}

/** @param {MessageEvent} event */
function serveFrame({ source, data, ports: [caller] }) {
  if (!state.preview || source !== document.querySelector(".wb-preview")?.querySelector("iframe")?.contentWindow) {
    return;
  }

  const address = follow(state.preview.address, String(data));
  if (!caller) {
    openPreview(address);
    return;
  }

  lastFetch = lastFetch.then(() => state.preview && fetchPort(address)).then((reply) => {
    caller.postMessage(reply?.value ? { status: reply.value.status, body: fromBase64(reply.value.base64) } : { error: reply?.error });
  });
}

/**
 * @param {Address} address
 * @param {number} redirects
 * @returns {Promise<Preview>}
 */
async function fetchPort(address, redirects = MAX_REDIRECTS) {
  const { value, error } = await request({ do: "fetch", ...address });
  return value?.location && redirects ? fetchPort(follow(address, value.location), redirects - 1) : { address, value, error };
}

/**
 * @param {Address} address
 * @param {string} link
 * @returns {Address} On the same port, whatever host the link names.
 */
function follow(address, link) {
  try {
    const url = new URL(link, `http://lab${address.path}`);
    return { ...address, path: url.pathname + url.search };
  } catch {
    return address;
  }
}
