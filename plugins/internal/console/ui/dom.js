// This module turns descriptions of elements into DOM nodes. It is the only module that creates or
// changes elements, and it never parses HTML: a string always becomes a text node, so key names
// and values cannot inject markup.
//
// render() changes the existing elements instead of replacing them. The focus, typed text and
// scroll positions therefore survive a refresh.

const SVG = "http://www.w3.org/2000/svg";
const descriptions = new WeakMap(); // This maps an element to its latest description.

// h() describes an element. `selector` is a tag with optional classes, such as "p.muted". The
// attributes are optional, and null or false omits one. These names are special:
//   key       identifies the element among its siblings when their order changes;
//   onNAME    is a function that handles the event NAME;
//   value     is the initial text of an input, and is applied again only when it changes;
//   rendered  is called with the element after each render;
//   removed   is called with the element when it leaves the document.
// A child is a description, a string, a number or an array of children. null and false are skipped.
export function h(selector, ...rest) {
  const [tag, ...classes] = selector.split(".");
  const attributes = rest[0]?.constructor === Object ? { ...rest.shift() } : {};

  attributes.class = [...classes, attributes.class].filter(Boolean).join(" ") || null;
  return new Description(tag || "div", attributes, normalize(rest));
}

class Description {
  constructor(tag, { key, rendered, removed, value, ...attributes }, children) {
    Object.assign(this, { tag, key, rendered, removed, value, attributes, children });
  }
}

// A skipped child becomes an empty text, so that the positions of its siblings do not change.
function normalize(children) {
  return children.flat(Infinity).map((child) => {
    if (child instanceof Description) return child;
    return child === null || child === undefined || child === false ? "" : String(child);
  });
}

// render() makes the children of `parent` match the descriptions.
export function render(parent, ...children) {
  const callbacks = [];

  updateChildren(parent, normalize(children), callbacks);
  for (const callback of callbacks) callback();
}

// identify() gives each child a name: its key, or else its tag and its position among the children
// without a key.
function identify(children) {
  let position = 0;

  return children.map((child) => {
    if (child.key !== undefined) return `${child.tag} key ${child.key}`;
    return `${child.tag ?? "text"} at ${position++}`;
  });
}

function updateChildren(parent, children, callbacks) {
  const oldNodes = [...parent.childNodes];
  const oldNames = identify(oldNodes.map((node) => descriptions.get(node) ?? ""));
  const reusable = new Map(oldNames.map((name, i) => [name, oldNodes[i]]));
  const nodes = identify(children).map((name, i) => {
    const node = reusable.get(name) ?? create(parent, children[i]);

    reusable.delete(name);
    return node;
  });
  const kept = new Set(nodes);

  for (const node of oldNodes) if (!kept.has(node)) remove(node);
  arrange(parent, nodes);
  nodes.forEach((node, i) => update(node, children[i], callbacks));
}

// arrange() puts the nodes in order. A node that is moved loses the focus, so the other nodes move
// around the one that contains the focus.
function arrange(parent, nodes) {
  let next = null;

  for (const node of [...nodes].reverse()) {
    if (node.parentNode !== parent) parent.insertBefore(node, next);
    else if (node.nextSibling !== next && !node.contains(document.activeElement)) {
      parent.insertBefore(node, next);
    }
    while (node.nextSibling !== next) parent.insertBefore(node.nextSibling, node);
    next = node;
  }
}

function create(parent, child) {
  if (typeof child === "string") return document.createTextNode("");
  if (child.tag === "svg" || parent.namespaceURI === SVG) {
    return document.createElementNS(SVG, child.tag);
  }
  return document.createElement(child.tag);
}

function remove(node) {
  for (const element of [node, ...(node.querySelectorAll?.("*") ?? [])]) {
    descriptions.get(element)?.removed?.(element);
  }
  node.remove();
}

function update(node, child, callbacks) {
  if (typeof child === "string") {
    if (node.data !== child) node.data = child;
    return;
  }
  const old = descriptions.get(node);

  for (const name of Object.keys({ ...old?.attributes, ...child.attributes })) {
    const value = child.attributes[name];

    if (value === old?.attributes[name]) continue;
    if (name.startsWith("on")) node[name] = typeof value === "function" ? value : null;
    else if (value === null || value === undefined || value === false) node.removeAttribute(name);
    else node.setAttribute(name, value === true ? "" : value);
  }
  descriptions.set(node, child);
  updateChildren(node, child.children, callbacks);
  if (child.value !== old?.value) node.value = child.value ?? "";
  if (child.rendered) callbacks.push(() => child.rendered(node));
}
