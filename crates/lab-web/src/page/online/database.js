// The online book's IndexedDB database. Pages and the service worker both use it. docs/formats.md lists its records.

/**
 * One atomic write.
 * @typedef {object} Change
 * @property {number} owner A random number for the page that writes.
 * @property {boolean} [claims] Whether that page takes over. Otherwise it must be the last one that did.
 * @property {number | null} [replaces] The owner that the page last saw. A claim fails if another page has taken over since.
 * @property {[string | number, unknown][]} records A number is the key of a segment of memory.
 * @property {number[]} [segments] The segments that remain in use, which must exist. All others are deleted.
 */

/** The name of this book's database, cache and lock. Books on one host differ in their paths. */
export const NAME = `swarmlab:${new URL("../..", import.meta.url).pathname}`;
const VERSION = 1;
const STORE = "records";

/**
 * @param {(string | number)[]} keys
 * @returns {Promise<any[]>} Undefined for a missing record.
 */
export async function read(keys) {
  const store = await openStore("readonly");
  return Promise.all(keys.map((key) => resultOf(store.get(key))));
}

/**
 * @param {Change} change
 * @returns {Promise<string | null>} The name of the error, if nothing was written.
 */
export async function write(change) {
  try {
    const store = await openStore("readwrite");
    const refusal = await apply(store, change);
    return refusal ?? await new Promise((resolve) => {
      store.transaction.oncomplete = () => resolve(null);
      store.transaction.onabort = () => resolve(store.transaction.error?.name ?? "AbortError");
    });
  } catch (error) {
    return /** @type {Error} */ (error).name;
  }
}

/**
 * @param {IDBObjectStore} store
 * @param {Change} change
 * @returns {Promise<string | null>} The reason for a refusal.
 */
async function apply(store, { owner, claims, replaces, records, segments }) {
  const [current, keys] = await Promise.all([resultOf(store.get("owner")), resultOf(store.getAllKeys())]);
  const takesOver = claims && (replaces === undefined || replaces === current);
  if (!takesOver && current !== undefined && current !== owner) {
    return "OtherOwner";
  }

  // An earlier write may have failed, or the browser may have cleared its storage.
  const available = new Set([...keys, ...records.map(([key]) => key)]);
  if (segments?.some((id) => !available.has(id))) {
    return "MissingSegment";
  }

  try {
    keys.filter((key) => typeof key === "number" && segments?.includes(key) === false).forEach((key) => store.delete(key));
    records.forEach(([key, value]) => store.put(value, key));
    if (current !== owner) {
      store.put(owner, "owner");
    }
  } catch (error) {
    store.transaction.abort();
    throw error;
  }
  return null;
}

/**
 * @param {IDBTransactionMode} mode
 * @returns {Promise<IDBObjectStore>}
 */
async function openStore(mode) {
  const request = indexedDB.open(NAME, VERSION);
  request.onupgradeneeded = () => request.result.createObjectStore(STORE);
  const database = await resultOf(request);

  // The connection closes after this transaction, so it never blocks a later edition's upgrade.
  const store = database.transaction(STORE, mode).objectStore(STORE);
  database.close();
  return store;
}

/**
 * @template T
 * @param {IDBRequest<T>} request
 * @returns {Promise<T>}
 */
function resultOf(request) {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}
