// Saves the machine's memory as a log of changes to the downloaded image.
//
// A segment holds some pages, and overrides those of earlier segments. A segment that is mostly overridden has its other
// pages saved again, so that it can be deleted. That keeps the log within about twice the changed memory.

/** @typedef {{ pages: Uint32Array, bytes: Uint8Array<ArrayBuffer> }} Segment */

export const PAGE_BYTES = 4096;
const SEGMENT_PAGES = 256;
/** The maximum number of unchanged pages that one save moves to a new segment. */
const MAX_MOVED_PAGES = 1024;
/** The number of pages that one step of `precopy` examines. Copying them all takes less than a frame. */
export const PRECOPY_STEP_PAGES = 4096;

export class MemoryLog {
  #memory;
  #hashPage;
  /** The hash of each page when it was last saved. */
  #hashes;
  /** The segment that has each page, or 0 for the image. */
  #homes;
  /** @type {Map<number, { size: number, used: number }>} In pages, oldest first. */
  #segments = new Map();
  /** @type {[number, Segment][]} The segments that no capture has returned yet. */
  #added = [];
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

  /**
   * Copies most of a large change in short steps, between which the machine may run. A capture has to stop the machine, and then
   * copies only the rest and what has changed again, as in the live migration of a virtual machine.
   * @returns {Generator<void>}
   */
  *precopy() {
    const changed = [];
    for (let page = 0; page < this.#hashes.length; page++) {
      if (this.#hashPage(page) !== this.#hashes[page]) {
        changed.push(page);
      }
      if (changed.length === SEGMENT_PAGES) {
        this.#addSegment(changed.splice(0));
      }
      if ((page + 1) % PRECOPY_STEP_PAGES === 0) {
        yield;
      }
    }
  }

  /** @returns {{ added: [number, Segment][], all: number[] }} The segments that describe the memory as it is now. */
  capture() {
    const changed = this.#pagesToSave();
    while (changed.length) {
      this.#addSegment(changed.splice(0, SEGMENT_PAGES));
    }

    const added = this.#added.splice(0).filter(([id]) => this.#segments.has(id));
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
      if (this.#hashPage(page) !== this.#hashes[page] || sparse.has(this.#homes[page])) {
        pages.push(page);
      }
    }
    return pages;
  }

  /** @param {number[]} numbers The pages to copy. */
  #addSegment(numbers) {
    const source = this.#memory();
    const pages = Uint32Array.from(numbers);
    const bytes = new Uint8Array(pages.length * PAGE_BYTES);
    pages.forEach((page, index) => {
      bytes.set(pageOf(source, page), index * PAGE_BYTES);
      this.#hashes[page] = this.#hashPage(page);
    });

    this.#record(this.#lastId + 1, pages);
    this.#added.push([this.#lastId, { pages, bytes }]);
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
