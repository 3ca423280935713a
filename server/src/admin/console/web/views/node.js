// One node: its identity and its own charts.

import { CHARTS, createCharts } from "../charts.js";
import { ipOf } from "../cluster.js";
import { html, show } from "../dom.js";
import { UNKNOWN, bytes, count, percent, plural } from "../format.js";
import { nodeBadge } from "../health.js";
import { History } from "../history.js";
import { systemView } from "../system-view.js";

function facts(node, { status }) {
  const { report } = node;
  const skewMs = status.clock_skew_ms[node.host_id];
  const url = report && `${location.protocol}//${ipOf(node.address)}:${report.admin_port}/`;
  const link = url && html("a", { href: `${url}#/nodes/${node.host_id}` }, url);
  const all = [
    ["Host id", node.host_id],
    ["Internode", node.address],
    ["CQL", `${node.cql}, ${count(report?.clients)} connected`],
    ["Console", link],
    ["Location", `data center ${node.datacenter}, rack ${node.rack}`],
    [
      "Role",
      `${node.role}, owns ${plural(node.partitions, "ring partition")} (${percent(node.share)})`,
    ],
    ["Share of the data", percent(node.data_share)],
    ["Disk", `${bytes(report?.disk_used_bytes)} used, ${bytes(report?.disk_free_bytes)} free`],
    ["Clock skew", skewMs === undefined ? undefined : `${Math.round(skewMs)} ms`],
    ["Version", node.version],
  ];
  return all.flatMap(([name, value]) => [html("dt", {}, name), html("dd", {}, value ?? UNKNOWN)]);
}

export function nodeView(host) {
  const history = new History(host);
  const identity = html("section", { class: "card" });
  const { throughput, readLatency, writeLatency, errors, cpu, disk, hints } = CHARTS;
  const charts = createCharts([throughput, readLatency, writeLatency, errors, cpu, disk, hints]);
  // These views describe the node that serves the page.
  const local = html(
    "div",
    { class: "stack", hidden: "" },
    systemView("Requests by consistency level", "requests"),
    systemView("Memory", "memory"),
    systemView("Clients", "clients"),
    systemView("Settings", "settings"),
  );
  return {
    elements: [identity, charts.element, local],
    async update(cluster) {
      const node = cluster.node(host);
      charts.element.hidden = !node;
      local.hidden = host !== cluster.status.host_id;
      if (!node) {
        show(identity, html("p", { class: "empty" }, "The cluster has no such node."));
        return;
      }
      const title = html("h2", {}, `Node ${node.name}`);
      const list = html("dl", {}, facts(node, cluster));
      show(identity, html("div", { class: "row" }, title, nodeBadge(node)), list);
      await history.refresh();
      charts.update(history);
    },
  };
}
