// Links to the lab's published ports. The server's ports.rs explains the two kinds of address.

import { html } from "lit-html";
import { openPreview } from "../online/preview.js";
import { IS_ONLINE } from "../site.js";

/** @import { Context, Port, Service } from "./types.js" */

/**
 * @param {Context} context
 * @param {Service} service
 * @param {Port} port
 */
export function portLink({ token }, service, port) {
  const protocol = port.protocol === "tcp" ? "" : `/${port.protocol}`;
  const text = `${port.nodes.length > 0 ? "host" : ""}:${port.published}${protocol}`;
  if (IS_ONLINE && !protocol) {
    return html`<button type="button" class="pic-item pic-port" tabindex="-1" aria-label="Open ${service.name} ${text}"
      @click=${() => openPreview({ port: port.published, node: port.nodes[0], path: "/" })}>${text} ↗</button>`;
  }
  if (!token || protocol) {
    return html`<span class="pic-port" title=${portWords(port)}>${text}</span>`;
  }

  const label = `Open ${service.name} ${text} in a new tab`;
  return html`<a class="pic-item pic-port" href=${address(port, token)} target="_blank" rel="noopener noreferrer" tabindex="-1"
    aria-label=${label} title=${label}>${text} ↗</a>`;
}

/** @param {Port} port */
export function portWords({ published, target, nodes }) {
  return `port ${published}${target ? ` → ${target}` : ""} on ${nodes.join(", ") || "every node"}`;
}

/**
 * @param {Port} port
 * @param {string} token
 */
function address(port, token) {
  const label = `${port.published}-${port.nodes[0] ?? "mesh"}-${token}`;
  const isLocal = location.protocol === "http:" && ["localhost", "127.0.0.1", "[::1]"].includes(location.hostname);
  // Chromium and Firefox resolve names below .localhost themselves. Safari leaves that to the system, which may not.
  const resolvesSubdomains = /(Chrome|Firefox)\//.test(navigator.userAgent);

  return isLocal && resolvesSubdomains ? `http://${label}.localhost:${location.port || 80}/` : `/port/${label}/`;
}
