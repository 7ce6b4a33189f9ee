"use strict";
// Without this script, the page is a static snapshot. The script polls for changes every two seconds and applies them in place,
// preserving row order and focus. The server renders all HTML and escapes student input.
const at = (id) => document.getElementById(id);
const main = document.querySelector("main"), rows = at("rows"), find = at("find"), order = at("order");
// The address has the key, so the projector must not show it.
const address = location.pathname;
for (const link of document.querySelectorAll("a[href]:not([href^='#'])")) link.setAttribute("href", link.href);
const title = document.title, shown = {};
let version = Number(main.dataset.version), numbers = [...rows.rows].map((row) => row.id.slice(1)), hands = [];

function arrange() {
  const words = find.value.toLowerCase();
  for (const row of rows.rows) row.hidden = !row.textContent.toLowerCase().includes(words);
  let wanted = numbers.map((number) => at("r" + number)).filter(Boolean);
  if (order.value === "place") wanted = wanted.sort((a, b) => a.dataset.place - b.dataset.place);
  if (wanted.some((row, place) => rows.rows[place] !== row)) rows.append(...wanted);
}

function take(news) {
  for (const [id, html] of Object.entries(news.parts)) {
    if (shown[id] === html) continue;
    const focused = at(id).contains(document.activeElement) && document.activeElement.id;
    at(id).innerHTML = shown[id] = html;
    if (focused) (at(focused) || at(id).querySelector("button") || find).focus();
  }
  for (const [number, html] of news.rows) {
    const made = document.createElement("template");
    made.innerHTML = html;
    const old = at("r" + number), row = made.content.firstElementChild;
    if (old) old.replaceWith(row); else rows.append(row);
  }
  numbers = news.order;
  const known = new Set(numbers.map((number) => "r" + number));
  for (const row of [...rows.rows]) if (!known.has(row.id)) row.remove();
  arrange();
  const raised = news.hands.filter((name) => !hands.includes(name));
  if (raised.length) at("news").textContent = raised.join(", ") + (raised.length > 1 ? " have a hand up" : " has a hand up");
  hands = news.hands;
  document.title = hands.length ? `(${hands.length}) ${title}` : title;
  version = news.version;
}

async function ask() {
  try {
    const answer = await fetch(address + "changes?since=" + version, { signal: AbortSignal.timeout(8000) });
    if (!answer.ok) throw new Error(answer.status);
    take(await answer.json());
    at("trouble").textContent = "";
  } catch (error) {
    if (!at("trouble").textContent) {
      at("trouble").textContent = `This page stopped updating at ${new Date().toLocaleTimeString()} because swarmlab isn't responding. If the class was closed, run “swarmlab class open” to resume it.`;
    }
  }
}

async function follow() {
  await ask();
  setTimeout(follow, 2000);
}

document.addEventListener("click", async (event) => {
  const { helped, post = helped && "helped/" + helped, confirm: question } = event.target.dataset;
  if (!post || (question && !confirm(question))) return;
  await fetch(address + post, { method: "POST" }).catch(() => {});
  ask();
});
at("copy")?.addEventListener("click", async () => {
  await navigator.clipboard.writeText(at("join").textContent);
  at("copy").textContent = "copied";
});
at("board").addEventListener("change", () => {
  document.body.classList.toggle("board", at("board").checked);
  history.replaceState(null, "", at("board").checked ? "/projector" : address);
});
find.addEventListener("input", arrange);
order.addEventListener("change", arrange);
if (at("copy")) at("copy").hidden = !navigator.clipboard;
for (const hidden of document.querySelectorAll(".tools, .find")) hidden.hidden = false;
// Scroll to the busiest step, which may be out of view on a narrow screen.
const busiest = [...at("head").querySelectorAll(".bar")].find((bar) => bar.textContent && bar.style.getPropertyValue("--n").trim() === "1.00");
if (busiest) at("map").parentElement.scrollLeft = busiest.closest("th").offsetLeft - at("map").parentElement.clientWidth * 0.8;
follow();
