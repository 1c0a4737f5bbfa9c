// The dashboard: draws the views that the server sends, and opens pages without a reload.

import { report } from "./change.js";
import { draw, h } from "./dom.js";
import { listen } from "./keys.js";
import { IS_HOSTED, Live, openSession } from "./live.js";
import { add } from "./log.js";
import { account, logIn, loginPage } from "./login.js";
import { age, cell, clock, heading, now, part } from "./parts.js";

const AREAS = [
  ["services", "Services", "/"],
  ["nodes", "Nodes", "/nodes"],
  ["stacks", "Stacks", "/stacks"],
  ["routes", "Routes", "/routes"],
  ["networks", "Networks", "/networks"],
  ["volumes", "Volumes", "/volumes"],
  ["images", "Images", "/images"],
  ["access", "Access", "/teams"],
];
const REDRAW = 5000;

const $ = (id) => document.getElementById(id);
let view = null;
let lostAt = null;
/** Why the server has closed the connection. */
let trouble = null;
let loginError = "";
/** The page to which the user returns by clearing the field Find. */
let beforeFind = "/";

const live = new Live(receive, () => {
  lostAt ??= now();
  show();
});

function receive(message) {
  if (message.refused) return showSignIn();
  trouble = message.full ? "Too many tabs are open. Close some, then this one goes on." : message.error;
  if (trouble) return show();
  if (message.log) return add(message.log);
  clock.server = message.now;
  clock.arrived = performance.now() / 1000;
  lostAt = null;
  view = message.view;
  if (loginError) report(`You are still logged in as ${view.user}. The new login has failed: ${loginError}`);
  loginError = "";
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
  draw($("account"), IS_HOSTED && view.user && account(view.user, showSignIn));
  draw($("main"), heading(view), view.parts.map(part));
  if (document.activeElement !== $("find")) fillFind();
}

function fillFind() {
  $("find").value = (location.pathname === "/find" && new URLSearchParams(location.search).get("q")) || "";
}

function banner() {
  if (trouble) return h("p", {}, trouble);
  if (lostAt) return h("p", {}, `No connection to the dashboard for ${age(lostAt)}. Trying again.`);
  if (!view?.lost) return null;
  const { at, reason, managers } = view.lost;
  const advice = managers.length > 0 && ` Open the dashboard on a manager: ${managers.join(", ")}.`;
  return h("p", {}, `Outdated for ${age(at)}: ${reason}`, advice);
}

async function showSignIn() {
  live.close();
  live.hasKey = false;
  view = lostAt = trouble = null;
  show();
  document.title = "pyswarm";
  for (const id of ["areas", "summary", "account", "main"]) draw($(id));
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  const content = IS_HOSTED
    ? await loginPage(loginError)
    : [
        h("h1", {}, "Open the address that the command prints"),
        h("p", {}, "An address works once. For another one, press Enter where ", h("code", {}, "pyswarm dashboard"), " runs."),
      ];
  if (!live.hasKey) draw($("main"), h("section", { class: "empty login" }, content));
}

/** Open an address of this dashboard. With `replace`, the browser's button Back skips the present page. */
function open(address, replace = false) {
  history[replace ? "replaceState" : "pushState"](null, "", address);
  live.turn();
  showMenu(false);
}

/** Show or hide the pages and the summary, which only narrow windows keep in a menu. */
function showMenu(isShown) {
  $("menu").ariaExpanded = String(isShown);
}

$("menu").onclick = () => showMenu($("menu").ariaExpanded === "false");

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
  await (IS_HOSTED ? logIn() : openSession()).catch(({ message }) => (loginError = message));
  connect();
}

function connect() {
  live.close();
  live.hasKey = Boolean(localStorage.getItem("key"));
  if (live.hasKey) live.connect();
  else showSignIn();
}

listen(open);
addEventListener("hashchange", begin); // a new address in an open tab does not load the page again
addEventListener("storage", ({ key }) => key === "key" && connect()); // another tab has logged in or out
await begin();
