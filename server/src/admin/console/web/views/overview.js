// The first view: the key figures, the charts, the nodes and the ring.

import { createBackupCard } from "../backups.js";
import { CHARTS, createCharts } from "../charts.js";
import { coverage, totalOf } from "../cluster.js";
import { card, html, muted, show } from "../dom.js";
import { bytes, count, duration, rate } from "../format.js";
import { errorsOf } from "../history.js";
import { partitionsOf, ringPictures } from "../ring.js";
import { createNodeTable } from "./nodes.js";

const tile = (id, label, value, note) =>
  html("div", { class: "tile", id }, muted(label), html("b", {}, value), muted(note));

function tiles(cluster) {
  const { history } = cluster;
  const { latest } = history;
  const covered = latest ? coverage(cluster, latest.nodes) : "no sample yet";
  const perSecond = (id, label, value) => tile(id, label, rate(history.perSecond(value)), covered);
  const total = (id, label, format, value) => {
    const known = totalOf(cluster, value);
    return tile(id, label, format(known.total), coverage(cluster, known.nodes));
  };
  const writeLatency = `writes ${duration(latest?.write_p99_ms)}`;
  return [
    perSecond("reads", "Reads per second", latest?.reads),
    perSecond("writes", "Writes per second", latest?.writes),
    tile("latency", "p99 of reads", duration(latest?.read_p99_ms), writeLatency),
    perSecond("errors", "Errors per second", errorsOf(latest)),
    total("hints", "Pending hints", count, (node) => node.hints),
    total("disk", "Disk usage", bytes, (node) => node.report?.disk_used_bytes),
  ];
}

export function overviewView() {
  const figures = html("div", { class: "tiles" });
  const { throughput, readLatency, writeLatency, errors, hints, disk } = CHARTS;
  const charts = createCharts([throughput, readLatency, writeLatency, errors, hints, disk]);
  const nodes = createNodeTable();
  const rings = html("div", { class: "rings" });
  const moves = html("div");
  const backups = createBackupCard();
  const split = html(
    "div",
    { class: "split" },
    card("Nodes", nodes.element),
    card("Ring", rings, moves),
  );
  return {
    elements: [figures, charts.element, split, backups.element],
    async update(cluster) {
      show(figures, tiles(cluster));
      charts.update(cluster.history);
      nodes.update(cluster);
      backups.update(cluster);
      show(moves, cluster.status.moves.map(muted));
      show(rings, ringPictures(cluster, await partitionsOf(cluster)));
    },
  };
}
