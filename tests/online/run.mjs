// Runs a chapter in the machine that readers of the online book download. It uses their emulator and its clock, but no browser.
//
//   node tests/online/run.mjs SITE CHAPTER     # SITE is the output of `book build --online`
//   node tests/online/run.mjs SITE incidents CODE...     # opens each incident instead, and runs its repair

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { gunzipSync } from "node:zlib";
import { tuneCompiler } from "../../crates/lab-web/src/page/online/compiler.js";
import { Line, serialPort } from "../../crates/lab-web/src/page/online/line.js";
import { clock, giveTurns } from "../../crates/lab-web/src/page/turns.js";

const TIMEOUT_MINUTES = 30;
const [site, chapter, ...codes] = process.argv.slice(2);
// The online book's program has no `verify`.
const incidents = `(bad=0; for code in ${codes.join(" ")}; do began=$(date +%s);
  { swarmlab practice $code && ready=$(date +%s) && swarmlab solve; } >/tmp/log 2>&1 &&
  echo $code ready after $((ready - began)) s, solved after $(($(date +%s) - ready)) s more || { bad=1; echo $code; tail /tmp/log; }; done; exit $bad)`;
const command = chapter === "incidents" ? incidents : `swarmlab run ${chapter} --format plain`;
let output = "";

function fail(reason) {
  console.error(`${output}\nFAILED: ${chapter} in the online book: ${reason}`);
  process.exit(1);
}

function finish(exitCode) {
  const lines = output.split(/\r?\n/);
  const patterns = readFileSync(new URL("../fixtures/allowed-skips.txt", import.meta.url), "utf8");
  const allowed = new RegExp(patterns.trim().replaceAll("\n", "|"));
  if (exitCode !== "0") fail(`exit code ${exitCode}`);
  if (lines.some((line) => /^ +skip /.test(line) && !allowed.test(line))) fail("a core step was skipped");
  if (chapter === "incidents") console.log(output);
  else console.log(lines.find((line) => line.includes("steps passed")) ?? fail("the report has no summary"));
  process.exit(0);
}

const { labs, machine } = JSON.parse(readFileSync(resolve(site, "edition.json")));
const path = (part) => resolve(site, "machine", machine[part].file);

// Node.js delivers a thousand messages before it runs any other task. The emulator takes its turns by message, so it would
// wait for seconds to hear that a piece of code has been compiled, and interpret nearly everything.
globalThis.MessageChannel = class {
  port1 = { onmessage: null, close() {} };
  port2 = { postMessage: (data) => setImmediate(() => this.port1.onmessage({ data })) };
};

performance.now = clock();
const { V86 } = await import(pathToFileURL(path("script")));
delete performance.now;

const emulator = new V86({
  wasm_fn: async (imports) => (await WebAssembly.instantiate(gunzipSync(readFileSync(path("wasm"))), imports)).instance.exports,
  memory_size: machine.memory,
  vga_memory_size: machine.video,
  initial_state: { buffer: Uint8Array.from(readFileSync(path("image"))).buffer },
  uart1: true,
  disable_speaker: true,
  autostart: true,
});

setTimeout(() => fail(`not finished after ${TIMEOUT_MINUTES} minutes`), TIMEOUT_MINUTES * 60_000);
emulator.add_listener("emulator-loaded", () => {
  globalThis.window = globalThis;
  tuneCompiler(emulator.v86.cpu);
  const stir = giveTurns(emulator.v86);
  setInterval(stir, 1000);

  const line = new Line(serialPort(emulator, stir), [], (message) => {
    const { reply } = JSON.parse(message);
    if (reply?.error) fail(reply.error);
    if (reply) emulator.serial0_send(`${command} </dev/null; echo FINISHED $?\n`);
  });
  line.send(JSON.stringify({ do: "load-labs", id: 1, base64: readFileSync(resolve(site, labs), "base64") }));
});
emulator.add_listener("serial0-output-byte", (byte) => {
  output += String.fromCharCode(byte);
  const finished = byte === 10 && /FINISHED (\d+)\s+$/.exec(output.slice(-20));
  if (finished) finish(finished[1]);
});
