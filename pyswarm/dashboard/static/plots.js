// Live plots, whose last ten minutes only this tab keeps, and plots of the day that the managers have recorded.

import { h } from "./dom.js";

/** The times that the width of a plot can stand for, in seconds. */
const SPANS = [60, 120, 300, 600];
const KEPT = SPANS.at(-1);
/** After this many seconds without a value, the line has a gap. */
const GAP = 15;
const MINUTE = 60;
/** A value stays this far below the top of a plot that has no limit, so that the plot does not look full. */
const HEADROOM = 1.25;
const SIZES = ["B", "KiB", "MiB", "GiB", "TiB"];
const series = new Map();

/** Keep the value of a cell. Times are in seconds. A new series takes the place of those that have ended. */
export function record({ plot: name, value }, now) {
  if (value === null) return;
  if (!series.has(name)) for (const [other, points] of series) if (points.at(-1)[0] < now - KEPT) series.delete(other);
  const points = series.get(name) ?? [];
  if (points.at(-1)?.[0] > now - 1) return;
  points.push([now, value]);
  while (points[0][0] < now - KEPT) points.shift();
  series.set(name, points);
}

/** Draw the series of a cell in a table, without axes. Its tooltip names the scale. */
export function smallPlot(item, now) {
  const scale = scaleOf(item, now);
  const title = `0 to ${label(scale.top, item.unit)}, last ${scale.span / 60} min`;
  return h("span", { class: "small", title }, drawing(scale, now, 60, 16));
}

/** Draw the series of a cell with axes. The cell may have a `target` value, and a `second` series with the right axis. */
export function largePlot(item, now) {
  const scale = scaleOf(item, now);
  const second = item.second && scaleOf(item.second, now);
  if (second) scale.span = second.span = Math.max(scale.span, second.span);
  return h(
    "div",
    { class: "plot" },
    axis(scale.top, item.unit),
    drawing(scale, now, 400, 80, second, item.target),
    second && h("div", { class: "values second" }, h("span", {}, String(second.top)), h("span", {}, "0")),
    h("div", { class: "times" }, h("span", {}, `${scale.span / 60} min ago`), h("span", {}, "now")),
  );
}

/** Draw a series with a point for each minute from `start` to `end`, and a vertical line for each mark. */
export function dayPlot(item, { start, end, marks }) {
  const scale = { points: item.points, top: topOf(item.points, item), span: end - start, step: MINUTE };
  const [peakAt, peak] = item.points.reduce((most, point) => (point[1] > most[1] ? point : most));
  const line = ({ at, text, alert }) =>
    h("path", { class: alert ? "mark alert" : "mark", d: `M${(400 * (at - start)) / scale.span} 0V80` }, h("title", {}, `${timeOfDay(at)} ${text}`));
  const svg = drawing(scale, end, 400, 80);
  svg.children.push(...marks.map(line));
  const times = [start, (start + end) / 2, end].map((at) => h("span", {}, timeOfDay(at)));
  return h(
    "figure",
    { key: item.title },
    h("figcaption", {}, item.title, " ", h("strong", {}, `max. ${label(peak, item.unit)}`), peak > 0 && ` at ${timeOfDay(peakAt)}`),
    h("div", { class: "plot" }, axis(scale.top, item.unit), svg, h("div", { class: "times" }, times)),
  );
}

/** Return a time (seconds since 1970) in the browser's time zone, such as "Tue 03:15". */
function timeOfDay(at) {
  return new Date(at * 1000).toLocaleString("en-GB", { weekday: "short", hour: "2-digit", minute: "2-digit" });
}

function axis(top, unit) {
  return h("div", { class: "values" }, [top, top / 2, 0].map((value) => h("span", {}, label(value, unit))));
}

/** Return the points of a cell's series, and what the height and width stand for. The height begins at 0. */
function scaleOf(item, now) {
  const points = (series.get(item.plot) ?? []).filter(([at]) => at >= now - KEPT);
  return { points, top: topOf(points, item), span: SPANS.find((span) => span >= now - (points[0]?.[0] ?? now)) };
}

function topOf(points, { limit, least, unit }) {
  const most = Math.max(0, ...points.map(([, value]) => value));
  return limit ? Math.max(limit, most) : roundUp(HEADROOM * Math.max(most, least), unit);
}

function roundUp(value, unit) {
  if (unit === "bytes") return 2 ** Math.ceil(Math.log2(value));
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 5, 10].map((step) => step * power).find((top) => top >= value);
}

function label(value, unit) {
  if (value === 0) return "0";
  if (unit !== "bytes") return `${Math.round(value)} ${unit === "percent" ? "%" : unit}`;
  const power = Math.min(SIZES.length - 1, Math.floor(Math.log2(value) / 10));
  const number = value / 1024 ** power;
  return `${number < 100 ? Number(number.toPrecision(3)) : Math.round(number)} ${SIZES[power]}`;
}

function drawing(scale, now, width, height, second, target) {
  const level = target ? height * (1 - target / scale.top) : height / 2;
  return h(
    "svg",
    { viewBox: `0 0 ${width} ${height}`, width, height, preserveAspectRatio: "none", "aria-hidden": "true" },
    h("path", { class: target ? "target" : "grid", d: `M0 ${level}H${width}` }),
    paths(scale, now, width, height),
    second && paths(second, now, width, height, "second"),
  );
}

/** Draw a series. Each of its values is valid for at least `step` seconds. */
function paths({ points, top, span, step = 0 }, now, width, height, kind = "") {
  const x = (at) => ((width * (at - now + span)) / span).toFixed(1);
  const y = (value) => (height * (1 - value / top)).toFixed(1);
  return withoutGaps(points, step + GAP).map((run) => {
    const [[first, value], [last]] = [run[0], run.at(-1)];
    const steps = run.map(([at, next]) => `H${x(at)}V${y(next)}`).join("");
    const line = `M${x(first)} ${y(value)}${steps}H${x(now - last <= GAP ? now : last + step)}`;
    if (kind) return h("path", { class: kind, d: line });
    return [h("path", { class: "area", d: `${line}V${height}H${x(first)}Z` }), h("path", { class: "line", d: line })];
  });
}

/** Split the points where nothing was measured, for example while another page was open. */
function withoutGaps(points, gap) {
  const runs = [];
  for (const point of points) {
    if (point[0] - runs.at(-1)?.at(-1)[0] <= gap) runs.at(-1).push(point);
    else runs.push([point]);
  }
  return runs;
}
