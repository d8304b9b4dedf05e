// Builds and updates elements. A string only ever becomes a text node or an attribute's value, never markup.

// Control characters, and those that reverse the direction of the text after them.
const INVISIBLE = /[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g;

function nodes(children) {
  const visible = (text) => text.replace(INVISIBLE, (found) => `\\u{${found.charCodeAt(0).toString(16)}}`);
  return [children].flat(Infinity)
    .filter((child) => child !== undefined && child !== null && child !== false && child !== "")
    .map((child) => (child instanceof Node ? child : document.createTextNode(visible(String(child)))));
}

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== false) element.setAttribute(name, value);
  }
  element.append(...nodes(children));
  return element;
}

export const html = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);

export const svg = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/** Gives `parent` these children by changing only what differs, so that focus and selection survive a refresh. */
export function patch(parent, children) {
  const [old, wanted] = [[...parent.childNodes], nodes(children)];
  wanted.forEach((node, index) => {
    const present = old[index];
    if (!present) parent.append(node);
    else if (present.nodeName !== node.nodeName) present.replaceWith(node);
    else if (node instanceof Element) patchElement(present, node);
    else if (present.data !== node.data) present.data = node.data;
  });
  old.slice(wanted.length).forEach((node) => node.remove());
}

function patchElement(present, wanted) {
  for (const name of present.getAttributeNames()) {
    // The reader opens and closes a <details>.
    if (!wanted.hasAttribute(name) && name !== "open") present.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (present.getAttribute(name) !== value) present.setAttribute(name, value);
  }
  patch(present, [...wanted.childNodes]);
}
