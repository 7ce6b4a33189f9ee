// Tells the reader if the workbench can't run, in JavaScript that every browser understands. docs/online-book.md explains the versions.

window.addEventListener("load", function () {
  // A browser that has CSS nesting and :has() also has everything else that the page needs.
  var isSupported = window.CSS && CSS.supports && CSS.supports("selector(&)") && CSS.supports("selector(:has(a))");
  if (isSupported && window.isAlive) {
    return;
  }

  var note = document.createElement("p");
  note.className = "live-old";
  note.setAttribute("role", "status");
  note.textContent = isSupported
    ? "The scripts that run the labs didn't load. Check your connection, and reload the page."
    : "This browser is too old for the labs, which need Chrome or Edge 112, Firefox 121, or Safari 16.5 (iPadOS 16.5). " +
      "Update it, or use a terminal: see \u201cInstalling swarmlab\u201d.";
  var text = document.querySelector("main");
  text.insertBefore(note, text.firstChild);
});
