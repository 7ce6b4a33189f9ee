// Opens a handout's zip, which the student chooses or drops on any page. Exported work can be dropped too.

import { html } from "lit-html";
import { toBase64 } from "../bytes.js";
import { machine, perform } from "../connection.js";
import { IS_HOMEWORK } from "../lab.js";
import { ROOT } from "../site.js";
import { update } from "../state.js";
import { importWork } from "../work/file.js";

/** The server's limit. See homework/library.rs. */
const MAX_MIB = 5;

export function acceptDrops() {
  const page = document.documentElement;
  window.addEventListener("dragleave", () => page.classList.remove("wb-dropping"));
  window.addEventListener("dragover", (event) => {
    if (event.dataTransfer?.types.includes("Files")) {
      event.preventDefault();
      page.classList.add("wb-dropping");
    }
  });
  window.addEventListener("drop", (event) => {
    page.classList.remove("wb-dropping");
    // The editor takes a file that is dropped on it.
    if (event.dataTransfer?.files.length && !event.defaultPrevented) {
      event.preventDefault();
      const [file] = event.dataTransfer.files;
      (file.name.endsWith(".json") ? importWork : upload)(file);
    }
  });
}

/**
 * @param {string} key
 * @returns {URL} The page of a handout.
 */
export function handoutUrl(key) {
  return new URL(`?${new URLSearchParams({ homework: key })}`, ROOT);
}

/** @returns {import("../widgets.js").View} */
export function uploadView() {
  return html`<label class="wb-drop">
    <span>Drop your handout's <code>.zip</code> file here, or choose it:</span>
    <input type="file" accept=".zip" @change=${onChosen}>
  </label>`;
}

/** @param {{ target: HTMLInputElement }} event */
async function onChosen({ target }) {
  if (target.files?.length) {
    await upload(target.files[0]);
    target.value = "";
  }
}

/** @param {File} file */
async function upload(file) {
  if (file.size > MAX_MIB << 20) {
    update({ error: `\`${file.name}\` is larger than ${MAX_MIB} MiB, so it isn't a handout. Choose the .zip file from your teacher.` });
    return;
  }

  const content = await file.arrayBuffer().catch(() => null);
  if (!content) {
    update({ error: `\`${file.name}\` can't be read. If it's a folder that your browser unpacked, compress it and drop the .zip file.` });
    return;
  }

  const key = await perform({ do: "import", name: file.name, base64: toBase64(content) });
  if (key) {
    await show(key);
  }
}

/** @param {string} key */
async function show(key) {
  if (IS_HOMEWORK) {
    // A browser without storage would lose the handout with the page.
    history.replaceState(null, "", handoutUrl(key));
    update({ handout: null });
  } else {
    await machine()?.autosave?.save();
    location.assign(handoutUrl(key));
  }
}
