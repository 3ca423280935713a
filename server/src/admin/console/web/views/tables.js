// The tables with their sizes and their rows with conflicts: siblings, or hidden values.

import { get } from "../api.js";
import { html, muted, show } from "../dom.js";
import { bytes, count, plural, time } from "../format.js";
import { missingAlert } from "../health.js";
import { systemView } from "../system-view.js";
import { createTable, numeric } from "../table.js";

const MODES = { lww: "last write wins" };

export const conflictMode = (table) => MODES[table.conflict] ?? table.conflict;

export const quoted = (name) =>
  /^[a-z][a-z0-9_]*$/.test(name) ? name : `"${name.replaceAll('"', '""')}"`;

/** Returns a table's name as CQL spells it. */
export const tableName = (table) => `${quoted(table.keyspace)}.${quoted(table.table)}`;

export const primaryKey = (table) => [...table.partition_key, ...table.clustering_key].join(", ");

function tableLink(table) {
  const href = `#/tables?${new URLSearchParams({ keyspace: table.keyspace, table: table.table })}`;
  return html("a", { href }, tableName(table));
}

export function tablesView() {
  let tables = [];
  let isComplete = true;
  const conflictsColumn = (label, value) => ({
    ...numeric(label, value),
    cell(row) {
      if (row.conflict === "lww") return null;
      return `${row.is_partial || !isComplete ? "at least " : ""}${count(value(row))}`;
    },
  });
  const table = createTable([
    { label: "Table", value: tableName, cell: tableLink },
    { label: "Primary key", value: primaryKey },
    { label: "Conflict mode", value: conflictMode },
    numeric("Size", (row) => row.bytes, bytes),
    conflictsColumn("Rows with conflicts", (row) => row.rows_with_siblings),
    conflictsColumn("Most in one row", (row) => row.most_siblings),
  ]);
  const draw = () => {
    const wanted = filter.value.trim().toLowerCase();
    const rows = tables.filter((row) => tableName(row).toLowerCase().includes(wanted));
    table.update(rows, tables.length ? "No table matches." : "There are no tables yet.");
  };
  const filter = html("input", {
    type: "search",
    placeholder: "Filter",
    "aria-label": "Filter",
    input: draw,
  });
  const [title, missing, note] = [html("h2", {}, "Tables"), html("div"), muted("")];
  const heading = html("div", { class: "row spread" }, title, filter);
  return {
    elements: [
      html("section", { class: "card" }, heading, missing, table.element, note),
      systemView("Keys with conflicts", "cluster_conflicts"),
      systemView("Secondary indexes and their builds", "cluster_indexes"),
      systemView("Change logs", "cluster_change_logs"),
    ],
    async update(cluster) {
      const response = await get("console/tables");
      tables = response.tables.sort(
        (one, other) =>
          other.bytes - one.bytes || other.rows_with_siblings - one.rows_with_siblings,
      );
      isComplete = !response.missing.length;
      show(title, plural(tables.length, "table"));
      show(missing, missingAlert(cluster, response.missing));
      show(
        note,
        `Measured at ${time(response.measured_ms)} or later. Sizes add up all replicas, ` +
          "and include the recent writes in memtables, which are not compressed yet. " +
          "Large tables are scanned only in part.",
      );
      draw();
    },
  };
}
