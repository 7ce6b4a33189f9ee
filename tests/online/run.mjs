// Runs a chapter in the machine that readers of the online book download. It uses their emulator, but no browser.
// Run it on a free CPU: without the page's slowing clock, starved managers lose their leader.
//
//   node tests/online/run.mjs SITE CHAPTER     # SITE is the directory that book/online/make prints

import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { memory, video } from "../../book/online/machine.mjs";

const TIMEOUT_MINUTES = 30;
const [site, chapter] = process.argv.slice(2);
let output = "";

function fail(reason) {
  console.error(`${output}\nFAILED: ${chapter} in the online book: ${reason}`);
  process.exit(1);
}

function find(prefix, extension) {
  const name = readdirSync(site).find((name) => name.startsWith(`${prefix}-`) && name.endsWith(extension));
  return resolve(site, name ?? fail(`${site} has no ${prefix}-*${extension}`));
}

function finish(exitCode) {
  const lines = output.split(/\r?\n/);
  const needsImage = /needs the image|depends on step .*, which was skipped/;
  if (exitCode !== "0") fail(`exit code ${exitCode}`);
  if (lines.some((line) => /^ +skip /.test(line) && !needsImage.test(line))) fail("a core step was skipped");
  console.log(lines.find((line) => line.includes("steps passed")) ?? fail("the report has no summary"));
  process.exit(0);
}

const { V86 } = await import(pathToFileURL(find("v86", ".js")));
const state = execFileSync("zstd", ["--decompress", "--stdout", find(chapter, ".zst")], { maxBuffer: 2 * memory });
const emulator = new V86({
  wasm_path: find("v86", ".wasm"),
  memory_size: memory,
  vga_memory_size: video,
  initial_state: { buffer: Uint8Array.from(state).buffer },
  uart1: true,
  disable_speaker: true,
  autostart: true,
});

setTimeout(() => fail(`not finished after ${TIMEOUT_MINUTES} minutes`), TIMEOUT_MINUTES * 60_000);
let hasStarted = false;
emulator.add_listener("serial0-output-byte", (byte) => {
  output += String.fromCharCode(byte);
  if (!hasStarted && output.endsWith("# ")) {
    hasStarted = true;
    emulator.serial0_send(`swarmlab stop --discard; swarmlab run ${chapter} --format plain </dev/null; echo FINISHED $?\n`);
  }
  const finished = byte === 10 && /FINISHED (\d+)\s+$/.exec(output.slice(-20));
  if (finished) finish(finished[1]);
});
