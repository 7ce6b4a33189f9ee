// Downloads the files of one edition, and keeps them for use offline.

import { EDITION, ROOT } from "../site.js";
import { cacheKey, cacheResponse } from "./cache.js";
import { NAME } from "./database.js";

/**
 * @typedef {{ file: string, bytes: number }} Part
 * @typedef {Record<"script" | "wasm" | "hash" | "image", Part> & { memory: number, video: number }} Manifest
 * @typedef {{ id: string, labs: string, scripts: string[], machine: Manifest }} Edition The content of edition.json.
 */

const DESCRIPTION = new URL("edition.json", ROOT);
const NETWORK_TIMEOUT_MS = 4000;
/** The cache of release 0.2.0, which had one machine for each chapter. */
const LEGACY_CACHE = "swarmlab-machine";
const BROKEN_OFF = "the connection was lost. Try again.";

/** @type {ServiceWorkerRegistration | undefined} */
let registration;
/** @type {Promise<Edition> | null} */
let lookup = null;

/** @returns {ServiceWorker | undefined} Nothing without HTTPS, or if the browser forbids service workers. */
export function serviceWorker() {
  return registration?.active ?? navigator.serviceWorker?.controller ?? undefined;
}

/** Makes this page available offline, where the browser allows that. */
export async function keepPage() {
  try {
    await currentEdition();
    await caches.delete(LEGACY_CACHE);
    registration = await navigator.serviceWorker.register(new URL("service-worker.js", ROOT), { type: "module" });
    await navigator.serviceWorker.ready;

    // The service worker hasn't seen what was loaded before it started.
    const loaded = /** @type {PerformanceResourceTiming[]} */ (performance.getEntriesByType("resource"));
    await keep([location.href, ROOT.href], "no-store");
    await keep(loaded.filter((entry) => entry.initiatorType !== "fetch").map((entry) => entry.name));
  } catch {
    // The book still works online, and the dialog "Your work" says what's missing.
  }
}

/**
 * Caches the files that aren't cached yet.
 * @param {string[]} paths
 * @param {"force-cache" | "no-store"} mode How to use the browser's HTTP cache. Both bypass the service worker.
 */
export async function keep(paths, mode = "force-cache") {
  const cache = await openCache();
  const addresses = paths.map((path) => new URL(path, ROOT).href.split(/[?#]/)[0]).filter((address) => address.startsWith(ROOT.href));
  await Promise.allSettled(addresses.map(async (address) => {
    if (cache && !(await cache.match(cacheKey(address)))) {
      await cacheResponse(cache, address, await fetch(address, { cache: mode }));
    }
  }));
}

/** @returns {Promise<Edition>} Fails if this page is from another edition, so that old and new files are never mixed. */
export function currentEdition() {
  lookup ??= lookUpEdition().finally(() => (lookup = null));
  return lookup;
}

/** @returns {Promise<Edition>} */
async function lookUpEdition() {
  const cache = await openCache();
  /** @type {Edition | undefined} */
  const stored = await (await cache?.match(DESCRIPTION))?.json();
  const signal = stored?.id === EDITION ? AbortSignal.timeout(NETWORK_TIMEOUT_MS) : undefined;
  /** @type {Edition} */
  const edition = await get(DESCRIPTION, signal).then((response) => response.json()).catch((error) => stored ?? Promise.reject(error));

  if (cache && edition.id !== stored?.id) {
    await replaceEdition(cache, edition).catch(() => {});
  }
  if (edition.id !== EDITION) {
    throw new Error("a new edition of this book has been published. Reload the page; your work is kept.");
  }
  return edition;
}

/**
 * @param {Cache} cache
 * @param {Edition} edition
 */
async function replaceEdition(cache, edition) {
  const { script, wasm, hash, image } = edition.machine;
  const paths = [edition.labs, ...edition.scripts, ...[script, wasm, hash, image].map(({ file }) => `machine/${file}`)];
  const current = new Set(paths.map((path) => new URL(path, ROOT).href));

  const outdated = (await cache.keys()).filter((request) => !current.has(request.url));
  await Promise.all(outdated.map((request) => cache.delete(request)));
  await cache.put(DESCRIPTION, new Response(JSON.stringify(edition)));
}

/**
 * Returns a file that has a hash in its name, from the cache if possible.
 * @param {string} path
 * @param {{ bytes?: number, onProgress?: (received: number) => void }} expected
 * @returns {Promise<ArrayBuffer>}
 */
export async function download(path, { bytes, onProgress } = {}) {
  const address = new URL(path, ROOT);
  const cache = await openCache();
  const stored = await cache?.match(address).then((response) => response?.arrayBuffer()).catch(() => undefined);
  if (stored) {
    return stored;
  }

  const content = await readBody(await get(address), onProgress).catch(() => null);
  if (!content || (bytes && content.byteLength !== bytes)) {
    throw new Error(BROKEN_OFF);
  }

  // Without room for it, the file is downloaded again next time.
  await cache?.put(address, new Response(content)).catch(() => {});
  return content;
}

/**
 * @param {Response} response
 * @param {(received: number) => void} [onProgress]
 * @returns {Promise<ArrayBuffer>}
 */
async function readBody(response, onProgress) {
  const reader = response.body?.getReader();
  const chunks = [];
  let received = 0;

  for (let chunk = await reader?.read(); chunk?.value; chunk = await reader?.read()) {
    chunks.push(chunk.value);
    received += chunk.value.length;
    onProgress?.(received);
  }
  return new Blob(chunks).arrayBuffer();
}

/** @param {string} path A file from `download` that turned out to be damaged. */
export async function forget(path) {
  await (await openCache())?.delete(new URL(path, ROOT));
}

/**
 * @param {URL} address
 * @param {AbortSignal} [signal]
 * @returns {Promise<Response>}
 */
async function get(address, signal) {
  const response = await fetch(address, { cache: "no-store", signal }).catch(() => null);
  if (!response?.ok) {
    throw new Error(response ? `${address.pathname} couldn't be loaded (status ${response.status}). Reload the page.` : BROKEN_OFF);
  }
  return response;
}

/** @returns {Promise<Cache | null>} */
async function openCache() {
  try {
    return await caches.open(NAME);
  } catch {
    return null;
  }
}
