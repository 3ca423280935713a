// The console's charts, and the panel that gives several of them one time range and one cursor.

import { createChart, lineSample } from "./chart.js";
import { html } from "./dom.js";
import { bytes, compact, count, duration, percent, plural, rate, sum } from "./format.js";
import { HOUR_MS, errorsOf } from "./history.js";

const perSecond = (label, field) => ({
  label,
  value: (it, history) => history.perSecond(it[field]),
});
const gauge = (label, field) => ({ label, value: (point) => point[field] });
const latency = (title, kind) => ({
  title,
  series: [gauge("p99", `${kind}_p99_ms`), gauge("p50", `${kind}_p50_ms`)],
  format: duration,
  floor: 1,
});

export const CHARTS = {
  throughput: {
    title: "Requests per second",
    series: [perSecond("reads", "reads"), perSecond("writes", "writes")],
    format: rate,
    axis: compact,
    floor: 10,
    note: (points) => `${count(sum(points, (it) => it.reads + it.writes))} in total`,
  },
  readLatency: latency("Read latency", "read"),
  writeLatency: latency("Write latency", "write"),
  errors: {
    title: "Errors per second",
    series: [
      perSecond("timeout", "timeouts"),
      perSecond("unavailable", "unavailable"),
      perSecond("other", "other_errors"),
    ],
    format: rate,
    axis: compact,
    floor: 1,
    note: (points) => plural(sum(points, errorsOf), "error"),
  },
  hints: {
    title: "Pending hints",
    series: [gauge("hints", "hints")],
    format: count,
    axis: compact,
    floor: 10,
  },
  disk: {
    title: "Disk usage",
    series: [gauge("stored", "disk_bytes")],
    format: bytes,
    floor: 1024,
    isBinary: true,
  },
  cpu: {
    title: "CPU",
    series: [{ label: "of one core", value: (it, history) => history.perSecond(it.cpu_us) / 1e6 }],
    format: percent,
    floor: 0.1,
  },
};

const RANGES = [
  ["5 min", 300000],
  ["15 min", 900000],
  ["1 hour", HOUR_MS],
];
/** A shorter history is stretched to fill the chart, but not beyond this span. */
const SPAN_MIN_MS = 120000;

/** The chosen range applies to all views. */
let rangeMs = HOUR_MS;

/** Creates a panel of charts. Its `update` takes a `History`. */
export function createCharts(definitions) {
  let history;
  let pointedMs;
  const point = (ms) => {
    pointedMs = ms;
    charts.forEach((chart) => chart.point(ms));
  };
  const charts = definitions.map((definition) => createChart(definition, point));
  const buttons = RANGES.map(([label, ms]) =>
    html(
      "button",
      {
        click: () => {
          rangeMs = ms;
          update(history);
        },
      },
      label,
    ),
  );
  const partial = html(
    "span",
    { hidden: "" },
    lineSample("partial"),
    "some nodes are not included",
  );

  function update(newHistory) {
    history = newHistory;
    buttons.forEach((it, index) => it.setAttribute("aria-pressed", RANGES[index][1] === rangeMs));
    if (!history?.endMs) return;
    const { endMs } = history;
    const recordedMs = endMs - (history.points[0]?.time_ms ?? endMs);
    const startMs = endMs - Math.min(rangeMs, Math.max(recordedMs, SPAN_MIN_MS));
    const points = history.points.filter((it) => it.time_ms >= startMs);
    partial.hidden = !points.some((it) => history.isPartial(it));
    charts.forEach((chart) => chart.update({ history, points, startMs, endMs }));
    point(pointedMs);
  }

  const choices = html(
    "div",
    { class: "choices", role: "group", "aria-label": "Time range" },
    buttons,
  );
  const toolbar = html(
    "div",
    { class: "row spread" },
    choices,
    html("div", { class: "legend" }, partial),
  );
  const grid = html(
    "div",
    { class: "charts" },
    charts.map((chart) => chart.element),
  );
  return { element: html("div", { class: "stack" }, toolbar, grid), update };
}
