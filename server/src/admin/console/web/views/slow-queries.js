// The latest slow queries of all nodes, and the statements that are still running.

import { get } from "../api.js";
import { coverage } from "../cluster.js";
import { card, html, muted, show } from "../dom.js";
import { dateTime, duration } from "../format.js";
import { missingAlert, nodeLink } from "../health.js";
import { systemView } from "../system-view.js";
import { createTable, numeric } from "../table.js";

export function slowQueriesView() {
  const table = createTable([
    { label: "Started", value: (row) => row.started_ms, cell: (row) => dateTime(row.started_ms) },
    numeric("Duration", (row) => row.duration_us / 1000, duration),
    {
      label: "Coordinator",
      value: (row) => row.node?.number,
      cell: (row) => row.node && nodeLink(row.node),
    },
    { label: "Client", value: (row) => row.client },
    { label: "Level", value: (row) => row.level },
    { label: "Statement", class: "wide", cell: (row) => html("code", {}, row.statement) },
  ]);
  const missing = html("div");
  const note = muted("Each node's latest requests that took longer than its setting traces.slow.");
  return {
    elements: [
      card("Slow queries", missing, table.element, note),
      systemView("Running statements", "cluster_statements"),
    ],
    async update(cluster) {
      const response = await get("console/slow_queries");
      const covered = coverage(cluster, cluster.nodes.length - response.missing.length);
      const rows = response.queries.map((query) => ({
        ...query,
        node: cluster.node(query.host_id),
      }));
      show(missing, missingAlert(cluster, response.missing));
      table.update(rows, `No slow queries were found. This covers ${covered}.`);
    },
  };
}
