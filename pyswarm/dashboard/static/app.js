// The dashboard: draws the views that the server sends, and opens pages without a reload.

import { draw, h } from "./dom.js";
import { listen } from "./keys.js";
import { Live, openSession } from "./live.js";
import { add } from "./log.js";
import { age, cell, clock, heading, now, part } from "./parts.js";

const AREAS = [
  ["services", "Services", "/"],
  ["nodes", "Nodes", "/nodes"],
  ["stacks", "Stacks", "/stacks"],
  ["routes", "Routes", "/routes"],
  ["networks", "Networks", "/networks"],
  ["volumes", "Volumes", "/volumes"],
  ["images", "Images", "/images"],
];
const REDRAW = 5000;

const $ = (id) => document.getElementById(id);
let view = null;
let lostAt = null;
let isFull = false;
/** The page to which the user returns by clearing the field Find. */
let beforeFind = "/";

const live = new Live(receive, () => {
  lostAt ??= now();
  show();
});

function receive(message) {
  if (message.refused) return showSignIn();
  isFull = Boolean(message.full);
  if (isFull) return show();
  if (message.log) return add(message.log);
  clock.server = message.now;
  clock.arrived = performance.now() / 1000;
  lostAt = null;
  view = message.view;
  show();
}

function show() {
  draw($("banner"), banner());
  if (!view) return;
  clock.isLive = !lostAt && !document.hidden;
  document.title = `${view.title} · ${view.node || "pyswarm"}`;
  draw(
    $("areas"),
    AREAS.map(([area, text, href]) => h("a", { href, "aria-current": view.area === area && "page" }, text)),
  );
  draw($("summary"), view.summary.map((item) => h("span", {}, cell(item))));
  draw($("main"), heading(view), view.parts.map(part));
  if (document.activeElement !== $("find")) fillFind();
}

function fillFind() {
  $("find").value = (location.pathname === "/find" && new URLSearchParams(location.search).get("q")) || "";
}

function banner() {
  if (isFull) return h("p", {}, "Too many tabs are open. Close some, then this one goes on.");
  if (lostAt) return h("p", {}, `No connection to the dashboard for ${age(lostAt)}. Trying again.`);
  if (!view?.lost) return null;
  const { at, reason, managers } = view.lost;
  const advice = managers.length > 0 && ` Open the dashboard on a manager: ${managers.join(", ")}.`;
  return h("p", {}, `Outdated for ${age(at)}: ${reason}`, advice);
}

function showSignIn() {
  view = lostAt = null;
  isFull = false;
  show();
  draw(
    $("main"),
    h(
      "section",
      { class: "empty" },
      h("h1", {}, "Open the address that the command prints"),
      h("p", {}, "An address works once. For another one, press Enter where ", h("code", {}, "pyswarm dashboard"), " runs."),
    ),
  );
}

/** Open an address of this dashboard. With `replace`, the browser's button Back skips the present page. */
function open(address, replace = false) {
  history[replace ? "replaceState" : "pushState"](null, "", address);
  live.turn();
}

document.addEventListener("click", (event) => {
  const link = event.target.closest?.("a[href]:not([target])");
  if (!link || event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  open(link.getAttribute("href"));
  scrollTo(0, 0);
});
addEventListener("popstate", () => {
  fillFind();
  live.turn();
});
setInterval(show, REDRAW);

$("find").oninput = ({ target }) => {
  const isFinding = location.pathname === "/find";
  if (!isFinding) beforeFind = location.pathname + location.search;
  if (target.value) open(`/find?q=${encodeURIComponent(target.value)}`, isFinding);
  else if (isFinding) open(beforeFind);
};

/** Open a session if the address has a token, and connect. */
async function begin() {
  await openSession();
  live.close();
  live.connect();
}

listen(open);
addEventListener("hashchange", begin); // a new address in an open tab does not load the page again
await begin();
