// Copies the machine's parts into SITE, and writes machine.json, by which a page finds them. Their names hold a hash of their
// contents, so that browsers can keep them forever.
//
//   node list.mjs SITE RELEASE SCRIPT WASM HASH IMAGE

import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { memory, video } from "./machine.mjs";

const [site, release, script, wasm, hash, image] = process.argv.slice(2);

function part(name, content) {
  const file = name.replace("*", createHash("sha256").update(content).digest("hex").slice(0, 12));
  writeFileSync(`${site}/${file}`, content);
  return { file, bytes: content.length };
}

writeFileSync(`${site}/machine.json`, JSON.stringify({
  release,
  memory,
  video,
  script: part("v86-*.js", readFileSync(script)),
  // Not every server compresses, and some would have the browser decompress a file that ends in .gz.
  wasm: part("v86-*.bin", gzipSync(readFileSync(wasm), { level: 9 })),
  hash: part("hash-*.wasm", readFileSync(hash)),
  image: part("image-*.zst", readFileSync(image)),
}, null, 2));
