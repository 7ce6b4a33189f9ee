// Tests the hash that finds changed pages. Run it with `node --test`; it needs wat2wasm.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { PAGE_BYTES } from "../../crates/lab-web/src/page/online/memory.js";

test("every byte of an empty page changes its hash, and no other page's", async () => {
  const source = `${import.meta.dirname}/../../book/online/hash.wat`;
  const memory = new WebAssembly.Memory({ initial: 1 });
  const { instance } = await WebAssembly.instantiate(execFileSync("wat2wasm", [source, "--output=-"]), { emulator: { memory } });
  const { hashPage } = instance.exports;
  const page = new Uint8Array(memory.buffer, PAGE_BYTES, PAGE_BYTES);

  const empty = hashPage(PAGE_BYTES);
  const hashes = new Set([empty]);
  for (let offset = 0; offset < PAGE_BYTES; offset++) {
    page.fill(0)[offset] = 1;
    hashes.add(hashPage(PAGE_BYTES));
    assert.deepEqual([hashPage(0), hashPage(2 * PAGE_BYTES)], [empty, empty]);
  }
  assert.equal(hashes.size, PAGE_BYTES + 1);
});
