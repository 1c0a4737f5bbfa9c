// Draws the parts of a view: headings, tables, problems.

import { buttons } from "./change.js";
import { command, markedUp } from "./copy.js";
import { h } from "./dom.js";
import { log } from "./log.js";
import { dayPlot, largePlot, record, smallPlot } from "./plots.js";

const UNITS = [
  [86400, "d"],
  [3600, "h"],
  [60, "min"],
  [1, "s"],
];

/** The server's time of the last view, and when it arrived; both in seconds. `isLive` is false while no views arrive. */
export const clock = { server: 0, arrived: 0, isLive: false };

/** Return the server's time in seconds since 1970. */
export function now() {
  return clock.server + performance.now() / 1000 - clock.arrived;
}

/** Return the time since `at` (seconds since 1970), such as "4 min". */
export function age(at) {
  const seconds = Math.max(0, now() - at);
  const [size, unit] = UNITS.find(([size]) => seconds >= size) ?? [1, "s"];
  return `${Math.floor(seconds / size)} ${unit}`;
}

function time(at) {
  const moment = new Date(at * 1000);
  return h("time", { datetime: moment.toISOString(), title: moment.toLocaleString() }, age(at));
}

/** Draw a time like 2027-01-15 02:30:00, in the browser's time zone. */
function dateAndTime(at) {
  const moment = new Date(at * 1000);
  return h("time", { datetime: moment.toISOString(), title: moment.toString() }, moment.toLocaleString("sv"));
}

/** Draw a cell: a text, or an object with a text and more (see views/parts.py). */
export function cell(value) {
  if (typeof value === "string") return value;
  if (value.list) return h("ul", {}, value.list.map((item) => h("li", {}, cell(item))));
  if (value.items) return h("ul", { class: "items" }, value.items.map((item) => h("li", {}, cell(item))));
  if (value.href) return h("a", { href: value.href, title: value.href, target: "_blank", rel: "noreferrer" }, value.text);
  if (value.buttons) return buttons(value);
  if (value.moment) return dateAndTime(value.moment);
  if (value.brief) return brief(value);
  if (value.plot) return [value.text, plotted(value, smallPlot)];
  const text = value.spans ? markedUp(value.spans) : value.text || (value.at ? time(value.at) : "");
  const content = value.to ? h("a", { href: value.to }, text) : text;
  return [
    value.tone ? h("span", { class: `tone ${value.tone}` }, content) : content,
    value.text && value.at ? h("span", { class: "dim" }, " ", time(value.at), " ago") : null,
    value.command ? [" ", command(value.command)] : null,
    value.link ? [" ", cell(value.link)] : null,
  ];
}

/** Draw as much of a text as fits in one line, after its age. */
function brief({ text, to, at }) {
  const since = at ? h("span", { class: "dim" }, time(at), " ago: ") : null;
  return h("div", { class: "brief", title: text }, since, cell({ text, to }));
}

function plotted(value, plot) {
  if (clock.isLive) for (const series of [value, value.second]) if (series) record(series, now());
  return plot(value, now());
}

const PARTS = { table, problems, fold, risks, empty, loading, text, plots, day, log };

export function part(value) {
  return PARTS[value.kind](value);
}

/** Draw the title of a page with its facts and tabs. */
export function heading({ title, heading }) {
  if (!heading) return h("h1", { class: "unseen" }, title);
  const { facts, tabs, actions } = heading;
  return h(
    "div",
    { key: "heading", class: "heading" },
    h("div", { class: "title" }, h("h1", {}, title), actions && buttons(actions)),
    facts.length > 0 &&
      h("dl", {}, facts.map(({ label, value }) => h("div", { key: label }, h("dt", {}, label), h("dd", {}, cell(value))))),
    tabs &&
      h(
        "nav",
        { class: "tabs", "aria-label": title },
        tabs.map(({ text, to, current }) => h("a", { href: to, "aria-current": current && "page" }, text)),
      ),
  );
}

function problems({ items, more }) {
  return h(
    "section",
    { key: "problems", class: "problems" },
    h("h2", {}, "Needs attention"),
    h("ul", {}, items.map(problem)),
    more > 0 && h("p", { class: "dim" }, `${more} more`),
  );
}

function problem({ key, title, text, spans, tone, reasons, details, link }) {
  // On the page of the object itself, the title is left out.
  return h(
    "li",
    { key },
    title && h("strong", {}, cell(title)),
    h(
      "div",
      { class: "reasons" },
      h("p", {}, cell({ text, spans, link, tone: !title && tone })),
      reasons.length > 0 && h("ul", {}, reasons.map((reason) => h("li", {}, cell(reason)))),
      details ? h("pre", {}, details) : null,
    ),
  );
}

/** The browser keeps the fold open or closed while its content changes. */
function fold({ key, summary, parts }) {
  return h("details", { key: `fold ${key}` }, h("summary", {}, cell(summary)), parts.map(part));
}

function risks({ items }) {
  const item = ({ risks, remedy }) =>
    h("li", {}, risks.map((risk) => h("p", {}, cell(risk))), remedy && h("p", { class: "dim" }, cell(remedy)));
  return h("ul", { class: "risks" }, items.map(item));
}

function table({ title, columns, rows, empty, range, previous, next, links = [] }) {
  // The last column takes the rest of the width. Numbers must stay beside the other columns.
  const rest = columns.at(-1).number && h("td", {});
  return h(
    "section",
    { key: `table ${title}` },
    title && h("h2", {}, title),
    rows.length > 0 &&
      h(
        "table",
        {},
        h("thead", {}, h("tr", {}, columns.map(columnHeading), rest)),
        h(
          "tbody",
          {},
          rows.map(({ key, cells }) =>
            h("tr", { key }, cells.map((value, index) => tableCell(columns[index], value)), rest),
          ),
        ),
      ),
    rows.length === 0 && h("p", { class: "dim" }, empty),
    (range || links.length > 0) &&
      h(
        "nav",
        { class: "rows", "aria-label": "Rows" },
        range && h("span", {}, range),
        previous && h("a", { href: previous }, "Previous"),
        next && h("a", { href: next }, "Next"),
        links.map(cell),
      ),
  );
}

function columnHeading(column) {
  const content = column.to ? h("a", { href: column.to }, column.title) : column.title;
  return h("th", { scope: "col", class: kind(column), "aria-sort": column.sorted }, content);
}

function tableCell(column, value) {
  const content = cell(value);
  const isEmpty = [content].flat().every((item) => !item);
  // Narrow windows show each cell with its title, in place of the table's heading.
  const attributes = { class: kind(column), "data-title": !isEmpty && column.title };
  return h("td", attributes, h("div", { class: column.long && "long" }, content));
}

function kind({ number }) {
  return number && "number";
}

function plots({ items }) {
  return h(
    "section",
    { key: "plots", class: "plots" },
    items.map((item) => {
      const named = ({ title, text }) => [title, " ", h("strong", {}, text)];
      const caption = h("figcaption", {}, named(item), item.second && h("span", { class: "second" }, named(item.second)));
      return h("figure", { key: item.plot }, caption, plotted(item, largePlot));
    }),
  );
}

function day(value) {
  const ranges = value.ranges.map(({ text, to, current }) => (current ? h("strong", {}, text) : h("a", { href: to }, text)));
  return h(
    "section",
    { key: "day", class: "plots" },
    h("nav", { "aria-label": "Period" }, ranges, h("span", { class: "dim" }, "Solid lines mark changes, dashed ones alerts.")),
    value.items.map((item) => dayPlot(item, value)),
  );
}

function text(value) {
  return h("p", { class: "message" }, cell(value));
}

function empty(value) {
  return h(
    "section",
    { class: "empty" },
    h("p", {}, value.text),
    value.command && command(value.command),
    value.clear && h("button", { type: "button", onclick: clearFind }, "Clear"),
  );
}

function clearFind() {
  const field = document.getElementById("find");
  field.value = "";
  field.dispatchEvent(new Event("input"));
  field.focus();
}

function loading() {
  return h("p", { class: "dim" }, "Reading the cluster's state…");
}
