// Counts the instructions that the online book's machine executes while a reader clicks through a chapter.
//
//   node tests/online/count.mjs SITE CHAPTER [--program FILE --kernel FILE [--stacks FILE]]
//
// SITE is the output of `book build --online`. With the machine's unstripped swarmlab and its kernel's System.map, it also
// prints a profile. `--stacks` saves the samples as folded stacks, which flame graph tools read.

import { readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { Computer, INSTRUCTIONS_PER_MS } from "./count/computer.mjs";
import { Reader } from "./count/reader.mjs";
import { foldedStacks, profile } from "./count/report.mjs";
import { Sampler } from "./count/sampler.mjs";

const options = { program: { type: "string" }, kernel: { type: "string" }, stacks: { type: "string" } };
const { values, positionals: [site, chapter] } = parseArgs({ options, allowPositionals: true });
if (!chapter || (Object.keys(values).length && !(values.program && values.kernel))) {
  console.error("usage: count.mjs SITE CHAPTER [--program FILE --kernel FILE [--stacks FILE]]");
  process.exit(2);
}

const { labs, machine } = JSON.parse(readFileSync(resolve(site, "edition.json")));
const computer = await Computer.load(site, machine);
const sampler = values.program && new Sampler(computer, values);
const reader = new Reader(computer, chapter, readFileSync(resolve(site, `${chapter}.html`), "utf8"));

/**
 * @param {string} name
 * @param {() => Promise<unknown>} work
 */
async function measure(name, work) {
  const before = { instructions: computer.instructions(), time: computer.now(), bytes: reader.bytes };
  await work();

  const millions = ((computer.instructions() - before.instructions) / 1e6).toFixed(0);
  const seconds = ((computer.now() - before.time) / 1000).toFixed(1);
  const kilobytes = ((reader.bytes - before.bytes) / 1000).toFixed(0);
  console.log(`${millions.padStart(7)} million ${seconds.padStart(6)} s ${kilobytes.padStart(5)} kB  ${name}`);
}

/**
 * @param {string} name
 * @param {() => Promise<unknown>} work
 */
function phase(name, work) {
  sampler?.begin(name);
  return measure(name, work);
}

console.log(`${chapter}: instructions, time at ${INSTRUCTIONS_PER_MS / 1000} million per second, and output to the page`);
computer.run();
await measure("total", async () => {
  await phase("load", () => reader.request({ do: "load-labs", base64: readFileSync(resolve(site, labs), "base64") }));
  await phase("boot", () => reader.startLab());
  await phase("steps", async () => {
    for (const step of reader.requiredSteps()) {
      await measure(`  ${step.id}`, () => reader.finish(step));
    }
  });
});

if (sampler) {
  console.log(profile(sampler));
}
if (values.stacks) {
  writeFileSync(values.stacks, foldedStacks(sampler));
}
process.exit(0);
