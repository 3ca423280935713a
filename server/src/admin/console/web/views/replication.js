// Hinted handoff and anti-entropy on all nodes.

import { coverage, totalOf } from "../cluster.js";
import { badge, card, muted } from "../dom.js";
import { count, sum } from "../format.js";
import { nodeLink } from "../health.js";
import { systemView } from "../system-view.js";
import { createTable, numeric } from "../table.js";
import { NODE_COLUMN, STATE_COLUMN } from "./nodes.js";

/** Groups the hints of all nodes by the node that they are for. */
function hintsByTarget(cluster) {
  const held = cluster.nodes.flatMap((holder) =>
    (holder.report?.hints ?? []).map((hints) => ({ ...hints, holder })),
  );
  return [...new Set(held.map((it) => it.target))].map((host) => ({
    host,
    node: cluster.node(host),
    held: held.filter((it) => it.target === host),
  }));
}

function delivery({ node, held }) {
  if (!node) return badge("warning", "no longer a member");
  if (node.state === "down") return badge("warning", "waits for the node");
  return held.some((it) => it.is_stuck) ? badge("bad", "stuck") : badge("good", "in progress");
}

export function replicationView() {
  const holders = (row) =>
    row.held.map((it) => `${it.holder.name}\u00a0(${count(it.pending)})`).join(", ");
  const hints = createTable([
    { label: "For", cell: (row) => (row.node ? nodeLink(row.node) : row.host) },
    numeric("Hints", (row) => sum(row.held, (it) => it.pending)),
    { label: "Delivery", cell: delivery },
    { label: "Held by", class: "wide", cell: holders },
  ]);
  const counter = (label, field) => numeric(label, (node) => node.report?.[field]);
  const counters = createTable([
    NODE_COLUMN,
    STATE_COLUMN,
    counter("Sloppy writes", "sloppy_writes"),
    counter("Hints delivered", "hints_delivered"),
    counter("Repair sessions", "repair_sessions"),
    counter("Failed sessions", "repair_failures"),
    counter("Rows that differed", "repair_differences"),
    counter("Rows received", "repair_rows_received"),
  ]);
  const about =
    "A hint records that a replica has missed a write. It is delivered when the replica is up.";
  return {
    elements: [
      card("Pending hints", hints.element, muted(about)),
      card(
        "Handoff and anti-entropy",
        counters.element,
        muted("Each node counts from its own start."),
      ),
      systemView("Repair by table and replica", "cluster_repair"),
    ],
    update(cluster) {
      const { nodes } = totalOf(cluster, (node) => node.hints);
      hints.update(
        hintsByTarget(cluster),
        `No hints were found. This covers ${coverage(cluster, nodes)}.`,
      );
      counters.update(cluster.nodes, "No node has registered yet.");
    },
  };
}
