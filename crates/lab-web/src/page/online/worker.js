// The service worker. It serves the book offline, and writes the pages' saves, because it outlives a page that is closing.

import { cacheKey, cacheResponse } from "./cache.js";
import { NAME, write } from "./database.js";

/** @typedef {{ waitUntil: (work: Promise<unknown>) => void }} Extendable */

/** How long a page waits for a network that neither answers nor fails, if there is a copy. */
const NETWORK_TIMEOUT_MS = 4000;
const ROOT = new URL("../..", import.meta.url).href;
/** The cache modes of the requests whose responses the page stores itself (edition.js). */
const STORED_BY_PAGE = ["no-store", "force-cache"];
const NOT_STORED = "You're offline, and this page hasn't been loaded before. Go back, or reconnect and reload.";

/** TypeScript can't have the types of both a page and a worker. */
const worker = /** @type {any} */ (self);
/** @type {Promise<unknown>} Keeps the writes in order. */
let lastWrite = Promise.resolve();
/** @type {Map<number, [number, unknown][]>} The segments of each page's next change. */
const received = new Map();

worker.oninstall = () => worker.skipWaiting();
worker.onactivate = (/** @type {Extendable} */ event) => event.waitUntil(worker.clients.claim());

// A change comes with a port for the reply. Its segments come first, one in each message.
worker.onmessage = (/** @type {Extendable & MessageEvent} */ event) => {
  const { data: { sender, record, change }, ports: [caller] } = event;
  const records = received.get(sender) ?? [];
  if (!caller) {
    received.set(sender, [...records, record]);
    return;
  }

  received.delete(sender);
  lastWrite = lastWrite.then(async () => caller.postMessage(change && await write({ ...change, records: [...records, ...change.records] })));
  event.waitUntil(lastWrite);
};

worker.onfetch = (/** @type {Extendable & { request: Request, respondWith: Function }} */ event) => {
  const { method, url, cache } = event.request;
  if (method === "GET" && url.startsWith(ROOT) && !STORED_BY_PAGE.includes(cache)) {
    event.respondWith(respond(event.request, event));
  }
};

/**
 * @param {Request} request
 * @param {Extendable} event
 * @returns {Promise<Response>}
 */
async function respond(request, event) {
  const address = cacheKey(request.url);
  const cache = await caches.open(NAME).catch(() => null);
  const stored = await cache?.match(address).catch(() => undefined);
  const hasHashedName = request.mode !== "navigate" && /-[0-9a-f]{8,}[./]/.test(address.slice(ROOT.length));
  if (stored && hasHashedName) {
    return stored;
  }

  const fetched = fetch(request, { cache: "no-cache" }).then((response) => {
    if (cache && response.ok) {
      event.waitUntil(cacheResponse(cache, request.url, response.clone()));
    }
    return response;
  });

  if (!stored) {
    return fetched.catch(() => new Response(NOT_STORED, { status: 503 }));
  }

  // A host that is down may still answer, through its proxy or CDN.
  const usable = fetched.then((response) => (response.status >= 500 ? stored : response), () => stored);
  const timeout = new Promise((resolve) => setTimeout(resolve, NETWORK_TIMEOUT_MS, stored));
  return Promise.race([usable, timeout]);
}
