// Incremental DOM updates. Elements are reused and only written to when their content changes. Names, labels and logs
// are always inserted as text, never as markup.

export function say(element, text) {
  const value = String(text ?? "");
  if (element.textContent !== value) {
    element.textContent = value;
  }
}

export function mark(element, name, value) {
  const wanted = value === undefined || value === null || value === false ? null : String(value);
  if (element.getAttribute(name) !== wanted) {
    wanted === null ? element.removeAttribute(name) : element.setAttribute(name, wanted);
  }
}

/// Updates `parent` to have one child per item, in order. Each item is a pair of a key and the data to show.
export function keep(parent, items, make, show) {
  const old = parent.kept || new Map();
  const now = new Map(items.map(([key]) => [key, old.get(key)]));
  old.forEach((element, key) => now.has(key) || element.remove());
  let at = parent.firstElementChild;
  items.forEach(([key, item]) => {
    const element = now.get(key) || make(item, key);
    now.set(key, element);
    show(element, item, key);
    if (element === at) {
      at = at.nextElementSibling;
    } else {
      parent.insertBefore(element, at);
    }
  });
  parent.kept = now;
}
