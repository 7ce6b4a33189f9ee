// Creates DOM elements. Strings such as command output are always inserted as text, never as markup.

export function make(name, properties, ...children) {
  const element = document.createElement(name);
  Object.entries(properties || {}).forEach(([key, value]) => {
    if (key.startsWith("on")) {
      element.addEventListener(key.slice(2), value);
    } else if (key === "text") {
      element.textContent = value;
    } else if (value !== null && value !== undefined && value !== false) {
      element.setAttribute(key, value === true ? "" : value);
    }
  });
  element.append(...children.filter((child) => child !== null && child !== undefined));
  return element;
}

export function button(label, title, onclick) {
  return make("button", { type: "button", class: "live-button", title, onclick, text: label });
}
