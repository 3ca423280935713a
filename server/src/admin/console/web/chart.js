// One line chart of a history, drawn as SVG at the width that it is shown in.

import { html, show, svg } from "./dom.js";
import { time } from "./format.js";

const HEIGHT = 132;
const MARGIN = { top: 8, right: 4, bottom: 20, left: 54 };
const TICK_STEPS_S = [15, 30, 60, 120, 300, 600, 900, 1200, 1800];
const TICK_WIDTH = 64;

/** Rounds the top of the axis up, so that it and its half are round numbers in their unit. */
function axisTop(highest, isBinary) {
  const unit = isBinary ? 1024 ** Math.floor(Math.log2(highest) / 10) : 1;
  const power = unit * 10 ** Math.floor(Math.log10(highest / unit));
  return power * [1, 2, 3, 4, 6, 8, 10].find((step) => step * power >= highest * 0.999);
}

/** Splits points into runs without gaps in time, so that no line crosses what is not known. */
function runs(points, intervalMs) {
  const all = [];
  for (const point of points) {
    const run = all.at(-1);
    if (run && point.time_ms - run.at(-1).time_ms <= intervalMs) run.push(point);
    else all.push([point]);
  }
  return all;
}

export const lineSample = (name) =>
  svg("svg", { width: 18, height: 6 }, svg("path", { d: "M0,3H18", class: name }));

/**
 * Creates a chart. Each of `series` has a `label` and a `value(point, history)`. `format` is for
 * the legend and `axis` for the axis, which reaches at least `floor`. `note(points, history)` sums
 * up the shown points. `onPoint` receives the time under the pointer.
 */
export function createChart(
  { title, series, format, axis = format, floor, isBinary, note },
  onPoint,
) {
  let range;
  const legend = html("div", { class: "legend" });
  const summary = html("span", { class: "muted" });
  const cursor = svg("line", { class: "cursor", y1: MARGIN.top, y2: HEIGHT - MARGIN.bottom });
  const plot = html("div", {
    class: "plot",
    pointermove: (event) => onPoint(timeAt(event.clientX - plot.getBoundingClientRect().left)),
    pointerleave: () => onPoint(undefined),
  });
  let width = 0;
  const innerWidth = () => width - MARGIN.left - MARGIN.right;
  const x = (ms) =>
    MARGIN.left + (innerWidth() * (ms - range.startMs)) / (range.endMs - range.startMs);
  const valueOf = (line, point) => (point ? (line.value(point, range.history) ?? null) : null);

  function timeAt(offset) {
    if (!range) return undefined;
    const {
      startMs,
      endMs,
      history: { intervalMs },
    } = range;
    const part = Math.min(Math.max((offset - MARGIN.left) / innerWidth(), 0), 1);
    return Math.round((startMs + part * (endMs - startMs)) / intervalMs) * intervalMs;
  }

  function axes(top, y) {
    const levels = [0, top / 2, top].flatMap((value) => [
      svg("path", { class: "grid", d: `M${MARGIN.left},${y(value)}h${innerWidth()}` }),
      svg("text", { x: MARGIN.left - 6, y: y(value) + 3.5, "text-anchor": "end" }, axis(value)),
    ]);
    const fits = (seconds) => x(range.startMs + seconds * 1000) - MARGIN.left >= TICK_WIDTH;
    const stepMs = 1000 * (TICK_STEPS_S.find(fits) ?? TICK_STEPS_S.at(-1));
    const ticks = [];
    for (let ms = Math.ceil(range.startMs / stepMs) * stepMs; x(ms) < width - 16; ms += stepMs) {
      const label = time(ms).slice(0, stepMs < 60000 ? 8 : 5);
      ticks.push(svg("text", { x: x(ms), y: HEIGHT - 2, "text-anchor": "middle" }, label));
    }
    return [...levels, ...ticks];
  }

  function lines(line, index, y) {
    const known = range.points.filter((point) => valueOf(line, point) !== null);
    const shapes = runs(known, range.history.intervalMs).flatMap((run) => {
      const places = run.map((it) =>
        [x(it.time_ms), y(valueOf(line, it))].map((n) => n.toFixed(1)),
      );
      const [cx, cy] = places[0];
      if (run.length === 1) return [svg("circle", { class: "dot", cx, cy, r: 1.8 })];
      const d = `M${places.join("L")}`;
      const area = index === 0 && svg("path", { class: "area", d: `${d}V${y(0)}H${cx}Z` });
      return [area, svg("path", { class: "line", d })];
    });
    return svg("g", { class: `series-${index}` }, shapes);
  }

  function draw() {
    if (!range || innerWidth() <= 0) return;
    const { points, history } = range;
    const values = series.flatMap((line) => points.map((point) => valueOf(line, point) ?? 0));
    const top = axisTop(Math.max(floor, ...values), isBinary);
    const y = (value) => MARGIN.top + (HEIGHT - MARGIN.top - MARGIN.bottom) * (1 - value / top);
    const partial = runs(
      points.filter((it) => history.isPartial(it)),
      history.intervalMs,
    ).map((run) => {
      const from = x(Math.max(run[0].time_ms - history.intervalMs, range.startMs));
      return svg("path", { class: "partial", d: `M${from},${y(0) + 4}H${x(run.at(-1).time_ms)}` });
    });
    const shapes = [...axes(top, y), ...partial, ...series.map((it, index) => lines(it, index, y))];
    const attributes = { width, height: HEIGHT, role: "img", "aria-label": title };
    plot.replaceChildren(svg("svg", attributes, shapes, cursor));
  }

  /** Shows the values at a time in the legend, or the latest values without a time. */
  function point(ms) {
    if (!range) return;
    const shown = range.points.find((it) => it.time_ms === (ms ?? range.endMs));
    show(
      legend,
      series.map((line, index) => {
        const value = html("b", {}, format(valueOf(line, shown)));
        return html("span", {}, lineSample(`line series-${index}`), line.label, " ", value);
      }),
    );
    summary.textContent = ms ? time(ms) : (note?.(range.points, range.history) ?? "");
    cursor.setAttribute("visibility", ms ? "visible" : "hidden");
    if (ms) cursor.setAttribute("transform", `translate(${x(ms)})`);
  }

  new ResizeObserver(([entry]) => {
    width = Math.floor(entry.contentRect.width);
    draw();
  }).observe(plot);
  const heading = html("div", { class: "row spread" }, html("h2", {}, title), summary);
  return {
    element: html("section", { class: "card chart" }, heading, plot, legend),
    point,
    update(newRange) {
      range = newRange;
      draw();
    },
  };
}
