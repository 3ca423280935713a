// The ring: which node owns which ring partitions, and which of them are being streamed.

import { card, html, muted, show } from "../dom.js";
import { percent } from "../format.js";
import { partitionsOf, ringPictures, ringStrip } from "../ring.js";
import { createTable, numeric } from "../table.js";
import { NODE_COLUMN, STATE_COLUMN } from "./nodes.js";

const stripColumn = (label) => ({
  label,
  class: "wide",
  cell: (node) => ringStrip(node, node.marked, node.total),
});

export function ringView() {
  const rings = html("div", { class: "rings large" });
  const owners = createTable([
    NODE_COLUMN,
    STATE_COLUMN,
    numeric("Ring partitions", (node) => node.partitions),
    numeric("Share", (node) => node.share, percent),
    numeric("Data", (node) => node.data_share, percent),
    stripColumn("By token"),
  ]);
  const targets = createTable([
    { ...NODE_COLUMN, label: "Streaming to" },
    numeric("Ring partitions", (node) => node.marked.length),
    stripColumn("By token"),
  ]);
  const progress = html("div");
  const moves = card("Streaming in progress", progress, targets.element);
  moves.hidden = true;
  const legend = muted(
    "The outer band shows the ring partitions in token order, and the inner band " +
      "each owner's share. Hatched nodes are down. Point at a node to see its ring partitions.",
  );
  return {
    elements: [moves, card("Token ring", rings, legend), card("Owners", owners.element)],
    async update(cluster) {
      const partitions = await partitionsOf(cluster);
      const total = Math.max(0, ...partitions.map((it) => it.partition)) + 1;
      const rows = (isMarked) =>
        cluster.nodes.map((node) => ({
          ...node,
          total,
          marked: partitions.filter((it) => isMarked(it, node)),
        }));
      show(rings, ringPictures(cluster, partitions));
      owners.update(
        rows((it, node) => it.owner === node.host_id),
        "No node has registered yet.",
      );
      const incoming = rows(
        (it, node) => it.moves_to?.includes(node.address) && it.data_center === node.datacenter,
      ).filter((node) => node.marked.length);
      targets.update(incoming, "No ring partition is being streamed at the moment.");
      show(
        progress,
        cluster.status.moves.map((move) => html("p", {}, move)),
      );
      moves.hidden = !incoming.length && !cluster.status.moves.length;
    },
  };
}
