// The picture of the cluster.

import { html } from "lit-html";

/**
 * @typedef {{ nodes: { name: string, tasks: { name: string }[] }[] }} Picture
 * @typedef {object} PictureUi
 */

/**
 * @param {{ picture: Picture } & Record<string, unknown>} props
 * @returns {import("lit-html").TemplateResult}
 */
export function pictureView({ picture }) {
  return html`<ul>${picture.nodes.map((node) => html`<li>${node.name}: ${node.tasks.map((task) => task.name).join(", ")}</li>`)}</ul>`;
}
