// Changes the page so that it equals a description. Elements that stay keep their focus and selection.
// Texts never become HTML.

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = new Set(["svg", "path", "rect", "g", "title"]);

/**
 * Return the description of an element. Attributes that begin with "on" are event handlers. An element with a `key`
 * stays the same if its position changes. If `own` is set, it is called with the new element and fills it.
 */
export function h(tag, attributes, ...children) {
  const { key, ...rest } = attributes ?? {};
  const shown = children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false);
  return { tag, key, attributes: rest, children: shown };
}

/** Make the children of `parent` equal to the descriptions and texts in `wanted`. */
export function draw(parent, ...wanted) {
  const focused = document.activeElement;
  update(parent, wanted.flat(Infinity).filter(Boolean));
  if (focused !== document.activeElement && focused?.isConnected) focused.focus({ preventScroll: true });
}

function update(parent, wanted) {
  const keys = new Set(wanted.map((item) => item.key));
  const known = new Map();
  for (const child of [...parent.childNodes]) {
    if (child.key === undefined) continue;
    if (keys.has(child.key)) known.set(child.key, child);
    else child.remove();
  }
  let next = parent.firstChild;
  for (const item of wanted) {
    const candidate = item.key === undefined ? next : known.get(item.key);
    const node = fits(candidate, item) ? candidate : create(item);
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
    if (typeof item === "object") {
      setAttributes(node, item.attributes);
      if (!item.attributes.own) update(node, item.children);
    } else if (node.data !== String(item)) node.data = item;
  }
  while (next) {
    const following = next.nextSibling;
    next.remove();
    next = following;
  }
}

function fits(node, item) {
  if (!node || node.key !== item.key) return false;
  return typeof item === "object" ? node.localName === item.tag : node.nodeType === Node.TEXT_NODE;
}

function create(item) {
  if (typeof item !== "object") return document.createTextNode(item);
  const node = SVG_TAGS.has(item.tag) ? document.createElementNS(SVG, item.tag) : document.createElement(item.tag);
  node.key = item.key;
  item.attributes.own?.(node);
  return node;
}

function setAttributes(node, wanted) {
  const before = node.shown ?? {};
  for (const name of Object.keys(before)) if (!(name in wanted)) setAttribute(node, name, undefined);
  for (const [name, value] of Object.entries(wanted)) if (before[name] !== value) setAttribute(node, name, value);
  node.shown = wanted;
}

function setAttribute(node, name, value) {
  if (name === "own") return;
  if (name.startsWith("on")) node[name] = value ?? null;
  else if (value === undefined || value === false || value === "") node.removeAttribute(name);
  else node.setAttribute(name, value === true ? "" : value);
}
