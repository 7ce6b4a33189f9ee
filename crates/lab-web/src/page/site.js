// Where this page comes from: `swarmlab serve`, a hosted class, or an online book.

/** The book's root. */
export const ROOT = new URL("..", import.meta.url);
/** The edition of the online book that this page belongs to. */
export const EDITION = document.querySelector("meta[name=swarmlab-edition]")?.getAttribute("content");
export const IS_ONLINE = Boolean(EDITION);
export const IS_HOSTED = document.documentElement.hasAttribute("data-hosted");
