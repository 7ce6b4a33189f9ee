// Sends the code and the name, and goes to the student's new link.

const form = /** @type {HTMLFormElement} */ (document.querySelector("form"));
const problem = /** @type {HTMLElement} */ (document.querySelector(".problem"));

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const body = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  try {
    const answer = await fetch("/", { method: "POST", body });
    if (answer.ok) {
      location.assign((await answer.json()).link);
    } else {
      problem.textContent = await answer.text();
    }
  } catch {
    problem.textContent = "Your teacher's machine isn't responding. Try again.";
  }
});
