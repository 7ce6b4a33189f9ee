// The emulated machine's clock, with a page's clock and a CPU that the test controls.

import assert from "node:assert/strict";
import { test } from "node:test";
import { clock, giveTurns } from "../../crates/lab-web/src/page/turns.js";

test("a slowed clock catches up in waits, by at most five seconds, and not in a doze", (context) => {
  let pageTime = 0;
  const delays = [];
  context.mock.method(Performance.prototype, "now", () => pageTime);
  globalThis.window = { setTimeout: (_, delay) => delays.push(delay), clearTimeout() {} };

  const cpu = { instruction_counter: [0], wm: { exports: { set_jit_config() {} } } };
  const v86 = { cpu, unregister_yield() {}, next_tick() {}, yield_callback() {} };
  const machineTime = clock();
  giveTurns(v86);
  context.after(() => v86.unregister_yield());

  function workAtHalfSpeed(seconds) {
    for (let second = 0; second < seconds; second++) {
      pageTime += 1000;
      cpu.instruction_counter[0] += 60e6;
      machineTime();
      v86.yield(0);
    }
  }

  // The first second only measures the speed.
  workAtHalfSpeed(3);
  assert.equal(machineTime(), 2000);
  v86.yield(1500);
  assert.equal(delays.pop(), 500);
  assert.equal(machineTime(), pageTime, "the clock catches up, but never gets ahead");

  workAtHalfSpeed(60);
  v86.yield(8000);
  assert.equal(delays.pop(), 3000);

  workAtHalfSpeed(3);
  pageTime += 4000;
  v86.yield(800);
  assert.equal(delays.pop(), 800, "a lab that no one uses saves power instead");
});
