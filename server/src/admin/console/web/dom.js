// Builds elements. Text always becomes a text node, so users' data is never parsed as markup.

const fill = (node, attributes, children) => {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") node.addEventListener(name, value);
    else if (name.startsWith("--")) node.style.setProperty(name, value);
    else if (value !== undefined) node.setAttribute(name, value);
  }
  node.append(...present(children));
  return node;
};

const present = (children) => children.flat().filter((child) => child || child === 0);

/** Creates an HTML element. A function among the attributes listens to the event of that name. */
export const html = (tag, attributes = {}, ...children) =>
  fill(document.createElement(tag), attributes, children);

/** Creates an SVG element. */
export const svg = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/** Replaces the children of `parent` if they differ, and keeps the focus on the same link. */
export function show(parent, ...children) {
  const next = fill(parent.cloneNode(false), {}, children);
  if (next.isEqualNode(parent)) return;
  const focused = parent.contains(document.activeElement) && document.activeElement;
  parent.replaceChildren(...next.childNodes);
  if (!focused) return;
  const isSame = (link) => link.getAttribute("href") === focused.getAttribute("href");
  [...parent.querySelectorAll("a")].find(isSame)?.focus({ preventScroll: true });
}

const SYMBOLS = { good: "✓", warning: "!", bad: "✗" };

/** Prefixes a text with the symbol of its level: `good`, `warning` or `bad`. */
export const marked = (level, text) => `${SYMBOLS[level]} ${text}`;

export const badge = (level, text) =>
  html("span", { class: `badge ${level}` }, marked(level, text));

export const alertBox = (level, text, tag = "p") =>
  html(tag, { class: `alert ${level}` }, marked(level, text));

export const muted = (text) => html("p", { class: "muted" }, text);

export const card = (title, ...children) =>
  html("section", { class: "card" }, html("h2", {}, title), ...children);
