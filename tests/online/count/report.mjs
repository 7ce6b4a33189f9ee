// Turns samples into tables. Every percentage is a share of the whole run.

import { readdirSync } from "node:fs";

/** @import { Sample, Sampler } from "./sampler.mjs" */

const OWN_CRATES = new Set(readdirSync(new URL("../../../crates", import.meta.url)).map((name) => name.replaceAll("-", "_")));
/** A process with a smaller share gets no tables of its own. */
const MIN_SHARE = 0.02;
/** A kernel stack belongs to the first subsystem that matches any of its frames. */
const SUBSYSTEMS = Object.entries({
  "serial line": /^(serial8250|uart)_/,
  "timer interrupts": /^timer_interrupt/,
  "conntrack listing and cleanup": /^(ctnetlink_|nf_ct_iterate|gc_worker)/,
  "nftables changes": /^(nfnetlink_rcv|nf_tables_)/,
  "network namespaces": /^(copy_net_ns|cleanup_net)/,
  "links, addresses and routes": /^(rtnetlink_rcv|rtnl_|linkwatch|addrconf_)/,
  "page faults": /^(exc_page_fault|handle_mm_fault)/,
  "fork, exec and exit": /^(kernel_clone|do_execve|do_exit)/,
  "packets": /^(net_rx_action|tcp_|udp_|ip_|inet_)/,
  "Unix sockets, pipes and terminals": /^(unix_|pipe_|tty_|n_tty_)/,
  "scheduling and waiting": /^(schedule|do_futex|do_epoll|do_sys_poll)/,
  "mounts": /sys_(u?mount|pivot_root)|^(copy_mnt_ns|cleanup_mnt)/,
  "memory maps": /sys_(mmap|munmap|mprotect|madvise|brk|mremap)/,
  "files": /^(vfs_|do_sys_open|filename_|iterate_dir|__fput|do_(mkdir|unlink|rename))/,
  "other": /./,
});

/**
 * @param {Sampler} sampler
 * @returns {string}
 */
export function profile({ samples, programs }) {
  const total = samples.reduce((sum, { weight }) => sum + weight, 0);
  const table = (title, part, keysOf, rows) => [
    `\n## ${title}`,
    ...rank(part, keysOf).slice(0, rows).map(([key, weight]) => (
      `${(weight / 1e6).toFixed(0).padStart(6)} million ${(weight / total * 100).toFixed(1).padStart(5)}%  ${key.slice(0, 150)}`
    )),
  ];
  const tables = (title, part, rows) => [
    ...table(`${title}: by crate or kernel subsystem`, part, (sample) => [groupOf(sample)], rows),
    ...table(`${title}: swarmlab's functions, with all that they call`, part, ({ user }) => user.filter(isOwn), rows * 3),
    ...table(`${title}: by symbol`, part, ({ user, kernel }) => [kernel.length ? `kernel: ${kernel[0]}` : user[0]], rows),
  ];

  const busiest = rank(samples, ({ process }) => [process]).filter(([, weight]) => weight > total * MIN_SHARE);
  const executed = rank([...programs.values()].map((name) => ({ name, weight: 1 })), ({ name }) => [name]);
  return [
    ...table("By layer", samples, (sample) => [layerOf(sample)], 6),
    ...table("By process", samples, ({ process }) => [process], 25),
    ...table("By phase and process", samples, ({ phase, process }) => [`${phase}: ${process}`], 25),
    `\n## Programs executed\n${executed.map(([name, count]) => `${count} ${name}`).join(", ")}`,
    ...table("By system call", samples, ({ kernel }) => kernel.filter((name) => name.startsWith("__ia32_sys_")), 20),
    ...tables("All processes", samples, 35),
    ...busiest.flatMap(([name]) => tables(name, samples.filter(({ process }) => process === name), 12)),
  ].join("\n");
}

/**
 * @param {Sampler} sampler
 * @returns {string}
 */
export function foldedStacks({ samples }) {
  const fold = ({ phase, process, user, kernel }) => [...kernel, ...user, process, phase].reverse().map((name) => name.replaceAll(";", ","));
  return rank(samples, (sample) => [fold(sample).join(";")]).map((row) => `${row.join(" ")}\n`).join("");
}

/** @returns {[string, number][]} The weight of each key, largest first. */
function rank(samples, keysOf) {
  const weights = new Map();
  for (const sample of samples) {
    new Set(keysOf(sample)).forEach((key) => weights.set(key, (weights.get(key) ?? 0) + sample.weight));
  }
  return [...weights].sort((a, b) => b[1] - a[1]);
}

/**
 * @param {Sample} sample
 * @returns {string} Its layer in the profile.
 */
function layerOf({ process, user, kernel }) {
  const layers = Object.entries({
    "not attributed": process === "before a halt",
    "the kernel": kernel.length > 0,
    "Bash and BusyBox": user[0]?.includes("Bash or"),
    "cryptography": user.some((name) => /^<?(ring::|ring_core|fiat_|fe_|sha2::)/.test(name)),
    "the page's server, checks and solutions": /serve|solve|attendant|probe|start|forwarder/.test(process),
  });
  return layers.find(([, applies]) => applies)?.[0] ?? "the engine, its CLI and the images' programs";
}

/** @param {Sample} sample The work of the standard library and the allocator counts for their caller. */
function groupOf({ user, kernel }) {
  if (kernel.length) {
    return `kernel: ${SUBSYSTEMS.find(([, pattern]) => kernel.some((name) => pattern.test(name)))[0]}`;
  }
  return user.map(crateOf).find((name) => name && !/^(core|alloc|std|__rustc|swarmlab|dlmalloc)$/.test(name)) ?? user[0];
}

function crateOf(symbol) {
  return /^(ring_core|fiat_)/.test(symbol) ? "ring" : /(\w+)::/.exec(symbol)?.[1];
}

function isOwn(symbol) {
  return OWN_CRATES.has(crateOf(symbol));
}
