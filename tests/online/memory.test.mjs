// Saves a randomly changing memory to a store that sometimes fails. Run it with `node --test`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { MemoryLog, PAGE_BYTES } from "../../crates/lab-web/src/page/online/memory.js";

const PAGES = 600;

function open(segments) {
  const memory = new Uint8Array(PAGES * PAGE_BYTES).fill(7);
  const hash = (page) => crc32(memory.subarray(page * PAGE_BYTES, (page + 1) * PAGE_BYTES));
  return { memory, log: new MemoryLog(() => memory, hash, [...segments]) };
}

test("every successful save restores the memory, and the log stays small", () => {
  let seed = 52;
  const random = (limit) => (seed = (seed * 48271) % 2147483647) % limit;
  let stored = new Map();
  let machine = open(stored);

  for (let round = 0; round < 300; round++) {
    for (let writes = random(400); writes > 0; writes--) {
      machine.memory[random(random(machine.memory.length) + 1)] = random(256);
    }

    const { added, all } = machine.log.capture();
    if (random(4) === 0) {
      machine.log.repeat(added.map(([id]) => id));
      continue;
    }

    const available = new Map([...stored, ...added]);
    stored = new Map(all.map((id) => [id, available.get(id)]));
    const restored = open(stored);
    assert.equal(Buffer.compare(restored.memory, machine.memory), 0, `round ${round}`);
    assert.ok([...stored.values()].reduce((sum, { pages }) => sum + pages.length, 0) <= 3 * PAGES);
    machine = random(5) === 0 ? restored : machine;
  }
});
