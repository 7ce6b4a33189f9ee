// Turns a page of the book into the workbench. The crate's documentation has a map of these modules.

import { connect } from "./connection.js";
import { mountEditor } from "./editor/view.js";
import { mountHomework } from "./homework/view.js";
import { keepOwnEntries, reportPosition } from "./lab.js";
import { mountOnlineBook } from "./online/book.js";
import { mountPractice } from "./practice/view.js";
import { mountSeat } from "./seat.js";
import { IS_ONLINE } from "./site.js";
import { onUpdate, update } from "./state.js";
import { mountSync } from "./sync.js";
import { discardScreens, mountTerminals, print } from "./terminal/shells.js";
import { mountFigures } from "./text/figures.js";
import { mountQuiz } from "./text/quiz.js";
import { mountSidebar } from "./text/sidebar.js";
import { mountSittings } from "./text/sittings.js";
import { mountSteps } from "./text/steps.js";
import { mountWorkbench } from "./workbench/view.js";

onUpdate(keepOwnEntries);
onUpdate(reportPosition);
window.addEventListener("focus", () => reportPosition(true));

mountHomework();
mountPractice();
mountWorkbench();
mountTerminals();
mountEditor();
mountSteps();
mountSittings();
mountFigures();
mountQuiz();
mountSidebar();
mountSync();
mountSeat();
update({});

connect({
  printed: print,
  connected() {
    // The server sends every terminal's output from the start, and a new server reuses the terminals' numbers.
    discardScreens();
    reportPosition(true);
  },
});
if (IS_ONLINE) {
  mountOnlineBook();
}

// old.js warns the reader if this line isn't reached.
Object.assign(window, { isAlive: true });
