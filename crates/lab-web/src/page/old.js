// For browsers in which the other scripts do not run: says so, in a language that every browser understands.

window.addEventListener("load", function () {
  if (window.isAlive) {
    return;
  }
  var note = document.createElement("p");
  note.className = "live-old";
  note.setAttribute("role", "status");
  note.textContent = "This browser is too old to run the labs in this page. Use a newer browser or a terminal: see “Installing swarmlab”.";
  var text = document.querySelector("main");
  text.insertBefore(note, text.firstChild);
});
