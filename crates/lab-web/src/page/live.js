// Brings a page of the book to life: its steps run, and a dock at the bottom has the lab's terminals and its picture. Loaded by
// the pages of `swarmlab serve` alone; the book's own script, swarmlab.js, works without.

import { connect } from "./link.js";
import { dock } from "./dock.js";
import { lookAt } from "./steps.js";

dock();
connect(lookAt);
window.isAlive = true; // old.js asks
