// The log of a service or task: follows new lines, unless the user has scrolled up.

import { h } from "./dom.js";

const KEPT = 5000;
const SHOWN = ["time", "task", "wrap"];

let list = null;
let words = [];
let atEnd = true;
/** What the list had when the log began again: the lines, and the times of the oldest and newest one. */
let before = { lines: new Set(), oldest: 0, newest: 0 };

/** Draw the log. `own` fills the list, because thousands of lines would slow down the drawing of views. */
export function log({ path }) {
  return h(
    "section",
    { key: `log ${path}`, class: "log" },
    h(
      "div",
      { class: "tools" },
      h("input", { type: "search", placeholder: "Filter lines", "aria-label": "Filter lines", oninput: filter }),
      SHOWN.map((name) =>
        h("label", {}, h("input", { type: "checkbox", checked: true, onchange: (event) => toggle(name, event) }), name),
      ),
      h("button", { type: "button", onclick: toEnd }, "Newest"),
    ),
    h("ol", { tabindex: "0", class: SHOWN.join(" "), "aria-label": "Log", own: begin }),
  );
}

/** Add the lines of a message of the server. After an interruption, the log begins again with lines that the list has. */
export function add({ first, lines }) {
  if (!list) return;
  if (first) remember();
  if (before.newest && lines[0]?.at) {
    if (lines[0].at > before.newest) list.append(line({ text: "Lines may be missing here.", error: true }));
    before.newest = 0;
  }
  insert(lines.filter((item) => !item.at || (item.at >= before.oldest && !before.lines.has(id(item)))));
  while (list.childElementCount > KEPT) list.firstElementChild.remove();
  if (atEnd) toEnd();
}

/** Insert lines by their time, because the old lines of several tasks arrive in any order. Lines without a time go last. */
function insert(lines) {
  const time = ({ at }) => at || Number.MAX_VALUE;
  let above = list.lastElementChild;
  for (const item of lines.sort((a, b) => time(a) - time(b)).reverse()) {
    while (above?.source.at > time(item)) above = above.previousElementSibling;
    if (above) above.after(line(item));
    else list.prepend(line(item));
  }
}

function remember() {
  const shown = [...list.children].map(({ source }) => source).filter(({ at }) => at);
  before = { lines: new Set(shown.map(id)), oldest: shown[0]?.at ?? 0, newest: shown.at(-1)?.at ?? 0 };
}

function id({ at, task, text }) {
  return `${at} ${task} ${text}`;
}

function begin(element) {
  list = element;
  words = [];
  atEnd = true;
  new ResizeObserver(() => atEnd && toEnd()).observe(element);
  element.onscroll = () => (atEnd = element.scrollHeight - element.scrollTop - element.clientHeight < 40);
}

function line(source) {
  const { at, task, node, text, error } = source;
  const element = document.createElement("li");
  element.source = source;
  if (error) element.className = "error";
  const moment = at ? new Date(at * 1000) : null;
  const time = moment ? `${moment.toLocaleTimeString("en-GB")}.${String(moment.getMilliseconds()).padStart(3, "0")}` : "";
  for (const [name, value] of [["time", time], ["task", task && `${task} ${node}`], ["text", text]]) {
    const part = document.createElement("span");
    part.className = name;
    part.textContent = value ?? "";
    element.append(part);
  }
  if (moment) element.firstChild.title = moment.toLocaleString();
  element.hidden = !matches(element);
  return element;
}

function matches(element) {
  const text = element.textContent.toLowerCase();
  return words.every((word) => text.includes(word));
}

function filter(event) {
  words = event.target.value.toLowerCase().split(" ").filter(Boolean);
  for (const element of list.children) element.hidden = !matches(element);
  toEnd();
}

function toggle(name, event) {
  const wasAtEnd = atEnd;
  list.classList.toggle(name, event.target.checked);
  if (wasAtEnd) toEnd();
}

function toEnd() {
  list.scrollTop = list.scrollHeight;
  atEnd = true;
}
