// The list of nodes with their load.

import { card, html, muted } from "../dom.js";
import { UNKNOWN, bytes, duration, percent, rate } from "../format.js";
import { nodeBadge, nodeLink } from "../health.js";
import { createTable, numeric } from "../table.js";

export const NODE_COLUMN = { label: "Node", value: (node) => node.number, cell: nodeLink };
export const STATE_COLUMN = { label: "State", value: (node) => node.state, cell: nodeBadge };

/** The commit would not fit into the table, so only the tooltip has it. */
const release = ({ version }) =>
  version ? html("span", { title: version }, version.split(" ")[0]) : UNKNOWN;

/** Creates the table of nodes, with `more` columns at its end. Its `update` takes the cluster. */
export function createNodeTable(more = []) {
  let history;
  const perSecond = (field) => (node) => history.perSecond(node.latest?.[field]);
  const table = createTable([
    NODE_COLUMN,
    STATE_COLUMN,
    numeric("Owns", (node) => node.share, percent),
    numeric("Data", (node) => node.data_share, percent),
    numeric("Reads/s", perSecond("reads"), rate),
    numeric("Writes/s", perSecond("writes"), rate),
    numeric("CPU", (node) => node.latest && perSecond("cpu_us")(node) / 1e6, percent),
    numeric("Hints held", (node) => node.hints),
    numeric("Disk", (node) => node.report?.disk_used_bytes, bytes),
    ...more,
  ]);
  return {
    element: table.element,
    update(cluster) {
      history = cluster.history;
      table.update(cluster.nodes, "No node has registered yet.");
    },
  };
}

export function nodesView() {
  const table = createNodeTable([
    numeric("Free", (node) => node.report?.disk_free_bytes, bytes),
    numeric("Read p99", (node) => node.latest?.read_p99_ms, duration),
    numeric("Write p99", (node) => node.latest?.write_p99_ms, duration),
    numeric("Clients", (node) => node.report?.clients),
    { label: "Location", value: (node) => `${node.datacenter}/${node.rack}` },
    { label: "Release", value: (node) => node.version, cell: release },
  ]);
  const note = muted("A request counts for the node that coordinates it. 100% CPU is one core.");
  return { elements: [card("Nodes", table.element, note)], update: table.update };
}
