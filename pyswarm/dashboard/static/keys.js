// Keys for frequent actions, and the help that lists them. They do nothing while the user types into a field.

import { openDialog } from "./dialog.js";
import { h } from "./dom.js";

const ROWS = "#main tbody td:first-child a, #main .problems strong a";
const PLACES = { s: "/", n: "/nodes", k: "/stacks", r: "/routes", w: "/networks", v: "/volumes", i: "/images", a: "/teams" };
const HELP = [
  ["/", "Find"],
  ["↓ ↑", "Next and previous row, from Find or a row"],
  ["Enter", "Open the row"],
  ["g s, g n", "Go to services, to nodes"],
  ["g k, g w", "Go to stacks, to networks"],
  ["g r, g a", "Go to routes, to access"],
  ["g v, g i", "Go to volumes, to images"],
  ["l", "Logs"],
  ["s", "Shell"],
  ["?", "This help"],
];

const THEMES = [
  ["", "like the system"],
  ["light", "light"],
  ["dark", "dark"],
];

let before = "";

const $ = (selector) => document.querySelector(selector);
const isOn = () => localStorage.getItem("keys") !== "off";

/** Act on keys. `open` opens an address of the dashboard. */
export function listen(open) {
  $("#help").onclick = showHelp;
  document.addEventListener("keydown", (event) => {
    const { key, target } = event;
    const isPlain = !(event.ctrlKey || event.metaKey || event.altKey);
    if (!isPlain || $("dialog")) return;
    if (key === "ArrowDown" || key === "ArrowUp") return move(event, key === "ArrowDown" ? 1 : -1);
    if (!isOn() || target.matches("input, textarea, select, [contenteditable]")) return;
    const place = before === "g" && PLACES[key];
    before = key;
    if (place) open(place);
    else if (!press(key)) return;
    event.preventDefault();
  });
}

/** Act on a single key. Return whether it has a meaning on this page. */
function press(key) {
  if (key === "/") return $("#find").focus() ?? true;
  if (key === "?") return showHelp() ?? true;
  const target = { l: '.tabs a[href$="/logs"]', s: "button[data-name=shell]" }[key];
  const found = target && $(target);
  found?.click();
  return Boolean(found);
}

/** Move the focus to another row if it is in a row or in the field Find. */
function move(event, step) {
  const rows = [...document.querySelectorAll(ROWS)];
  const index = rows.indexOf(event.target);
  if (index < 0 && event.target.id !== "find") return;
  event.preventDefault();
  (rows[index + step] ?? (step < 0 ? $("#find") : event.target)).focus();
}

function showHelp() {
  const dialog = openDialog("Help");
  const toggle = ({ target }) => localStorage.setItem("keys", target.checked ? "on" : "off");
  dialog.show(
    h("dl", { class: "keys" }, HELP.map(([key, text]) => h("div", {}, h("dt", {}, h("kbd", {}, key)), h("dd", {}, text)))),
    h("label", {}, h("input", { type: "checkbox", own: (box) => (box.checked = isOn()), onchange: toggle }), "Use these keys"),
    h("label", {}, "Theme", h("select", { own: fillThemes, onchange: ({ target }) => setTheme(target.value) })),
    h("p", {}, h("a", { href: "/docs/contents.md", target: "_blank" }, "The manual")),
    h("div", { class: "buttons" }, h("button", { type: "button", onclick: dialog.close }, "Close")),
  );
}

function fillThemes(select) {
  for (const [value, text] of THEMES) select.append(new Option(text, value));
  select.value = document.documentElement.dataset.theme;
}

function setTheme(theme) {
  document.documentElement.dataset.theme = theme;
  localStorage.setItem("theme", theme);
}
