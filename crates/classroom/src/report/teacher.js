"use strict";
// The page is readable without this script. It adds sorting, filtering and arrow-key navigation to the grid, and expands link targets.
const map = document.getElementById("map"), body = map.tBodies[0], find = document.getElementById("find");
const rows = () => [...body.rows];

function open() {
  const at = location.hash.length > 1 && document.getElementById(decodeURIComponent(location.hash.slice(1)));
  const around = at && at.closest("details");
  if (around) { around.open = true; at.scrollIntoView(); }
}
addEventListener("hashchange", open);
open();

find.closest(".find").hidden = false;
find.addEventListener("input", () => {
  const words = find.value.toLowerCase();
  let shown = 0;
  for (const row of rows()) {
    row.hidden = !row.textContent.toLowerCase().includes(words);
    shown += row.hidden ? 0 : 1;
  }
  document.getElementById("found").textContent = words ? `${shown} of ${rows().length}` : "";
});

[...map.tHead.rows[0].cells].forEach((head, column) => {
  const button = document.createElement("button");
  button.append(...head.childNodes);
  button.title = "sort";
  head.append(button);
  button.addEventListener("click", () => {
    const down = head.getAttribute("aria-sort") !== "ascending";
    for (const other of map.tHead.rows[0].cells) other.removeAttribute("aria-sort");
    head.setAttribute("aria-sort", down ? "ascending" : "descending");
    const key = (row) => row.cells[column].dataset.sort;
    const compare = (a, b) => column === 0 ? key(a).localeCompare(key(b)) : key(a) - key(b);
    body.append(...rows().sort((a, b) => down ? compare(a, b) : compare(b, a)));
  });
});

map.addEventListener("keydown", (event) => {
  const cell = event.target.closest("td, tbody th");
  const step = { ArrowLeft: [0, -1], ArrowRight: [0, 1], ArrowUp: [-1, 0], ArrowDown: [1, 0] }[event.key];
  if (!cell || !step) return;
  const seen = rows().filter((row) => !row.hidden);
  const row = seen[seen.indexOf(cell.parentElement) + step[0]];
  const link = row && row.cells[cell.cellIndex + step[1]] && row.cells[cell.cellIndex + step[1]].querySelector("a");
  if (link) { event.preventDefault(); link.focus(); }
});
