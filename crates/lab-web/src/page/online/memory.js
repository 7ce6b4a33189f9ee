// Saves the machine's memory as a log of changes to the downloaded image.
//
// A segment holds some pages, and overrides those of earlier segments. A segment that is mostly overridden has its other
// pages saved again, so that it can be deleted. That keeps the log within about twice the changed memory.

/** @typedef {{ pages: Uint32Array, bytes: Uint8Array<ArrayBuffer> }} Segment */

export const PAGE_BYTES = 4096;
const SEGMENT_PAGES = 256;
/** The maximum number of unchanged pages that one save moves to a new segment. */
const MAX_MOVED_PAGES = 1024;

export class MemoryLog {
  #memory;
  #hashPage;
  /** The hash of each page when it was last saved. */
  #hashes;
  /** The segment that has each page, or 0 for the image. */
  #homes;
  /** @type {Map<number, { size: number, used: number }>} In pages, oldest first. */
  #segments = new Map();
  #lastId = 0;

  /**
   * Applies saved segments to a memory that holds the image.
   * @param {() => Uint8Array} memory
   * @param {(page: number) => number} hashPage
   * @param {[number, Segment][]} saved Oldest first.
   */
  constructor(memory, hashPage, saved) {
    this.#memory = memory;
    this.#hashPage = hashPage;
    const target = memory();
    this.#homes = new Uint32Array(target.length / PAGE_BYTES);

    for (const [id, { pages, bytes }] of saved) {
      pages.forEach((page, index) => target.set(pageOf(bytes, index), page * PAGE_BYTES));
      this.#record(id, pages);
    }
    this.#hashes = new Float64Array(this.#homes.length).map((_, page) => hashPage(page));
  }

  /** @returns {{ added: [number, Segment][], all: number[] }} The segments that describe the memory as it is now. */
  capture() {
    const source = this.#memory();
    const changed = this.#pagesToSave();

    /** @type {[number, Segment][]} */
    const added = [];
    for (let start = 0; start < changed.length; start += SEGMENT_PAGES) {
      const pages = Uint32Array.from(changed.slice(start, start + SEGMENT_PAGES));
      const bytes = new Uint8Array(pages.length * PAGE_BYTES);
      pages.forEach((page, index) => bytes.set(pageOf(source, page), index * PAGE_BYTES));

      this.#record(this.#lastId + 1, pages);
      added.push([this.#lastId, { pages, bytes }]);
    }
    return { added, all: [...this.#segments.keys()] };
  }

  /** @param {number[]} lost Segments that aren't in storage. The next capture repeats their pages. */
  repeat(lost) {
    const ids = new Set(lost);
    this.#hashes = this.#hashes.map((hash, page) => (ids.has(this.#homes[page]) ? NaN : hash));
  }

  /** @returns {number[]} */
  #pagesToSave() {
    const sparse = new Set();
    let moved = 0;
    for (const [id, { size, used }] of this.#segments) {
      if (used < size / 2 && moved + used <= MAX_MOVED_PAGES) {
        sparse.add(id);
        moved += used;
      }
    }

    const pages = [];
    for (let page = 0; page < this.#hashes.length; page++) {
      const hash = this.#hashPage(page);
      if (hash !== this.#hashes[page] || sparse.has(this.#homes[page])) {
        this.#hashes[page] = hash;
        pages.push(page);
      }
    }
    return pages;
  }

  /**
   * @param {number} id
   * @param {Uint32Array} pages
   */
  #record(id, pages) {
    for (const page of pages) {
      const previous = this.#segments.get(this.#homes[page]);
      if (previous && --previous.used === 0) {
        this.#segments.delete(this.#homes[page]);
      }
      this.#homes[page] = id;
    }

    this.#segments.set(id, { size: pages.length, used: pages.length });
    this.#lastId = id;
  }
}

/**
 * @param {Uint8Array} bytes
 * @param {number} index
 * @returns {Uint8Array}
 */
function pageOf(bytes, index) {
  return bytes.subarray(index * PAGE_BYTES, (index + 1) * PAGE_BYTES);
}
