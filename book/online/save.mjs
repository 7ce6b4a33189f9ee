// Boots the machine of a page in the emulator that pages have, and saves its state once it is ready.
//
//   node save.mjs V86-FOLDER KERNEL INITRAMFS STATE

import { readFileSync, writeFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { memory, video } from "./machine.mjs";

const PATIENCE = 300; // seconds
const KERNEL_BASE = 0xc0000000;
const PAGE_BYTES = 4096;
const [v86, kernel, initramfs, state] = process.argv.slice(2);
const { V86 } = await import(pathToFileURL(`${v86}/libv86.mjs`));
const read = (path) => {
  const bytes = readFileSync(path);
  return { buffer: bytes.buffer.slice(bytes.byteOffset, bytes.byteOffset + bytes.byteLength) };
};

const emulator = new V86({
  wasm_path: `${v86}/v86.wasm`,
  memory_size: memory,
  vga_memory_size: video,
  bios: read("/usr/share/seabios/bios.bin"),
  vga_bios: read("/usr/share/seabios/vgabios-stdvga.bin"),
  bzimage: read(kernel),
  initrd: read(initramfs),
  cmdline: `console=ttyS0 tsc=reliable mitigations=off random.trust_cpu=on nokaslr nowatchdog loglevel=4 cgroup.memory=nokmem,nosocket`,
  uart1: true,
  disable_speaker: true,
  autostart: true,
});

// At a page fault, Linux also maps the 15 pages around it. A lab's short processes use few of them, and spend a quarter of their
// instructions on that. The setting is only in debugfs, which this kernel lacks.
function disableFaultAround() {
  const [, address] = /^(\w+) d fault_around_bytes$/m.exec(readFileSync(`${kernel}.map`, "utf8"));
  emulator.v86.cpu.write32(parseInt(address, 16) - KERNEL_BASE, PAGE_BYTES);
}

const give = (why) => {
  process.stderr.write(`\n${why}\n`);
  process.exit(1);
};
setTimeout(() => give(`not ready after ${PATIENCE} seconds`), PATIENCE * 1000);
let line = "";
emulator.add_listener("serial0-output-byte", async (byte) => {
  const letter = String.fromCharCode(byte);
  process.stderr.write(letter);
  line = letter === "\n" ? "" : line + letter;
  if (line.startsWith("FAILED") && letter === "\r") {
    give("swarmlab did not start");
  }
  if (line === "READY") {
    await emulator.stop();
    disableFaultAround();
    writeFileSync(state, Buffer.from(await emulator.save_state()));
    process.exit(0);
  }
});
