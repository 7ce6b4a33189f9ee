// Loads the workbench as soon as the student may work: at the start, or when they get more time.

const POLL_MS = 1000;
const address = document.querySelector("main")?.dataset.poll ?? "";

async function poll() {
  const isOpen = await fetch(address).then((answer) => answer.json(), () => false).catch(() => false);
  if (isOpen) {
    location.reload();
  } else {
    setTimeout(poll, POLL_MS);
  }
}

poll();
