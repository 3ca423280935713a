// One table: its primary key and its columns.

import { get } from "../api.js";
import { alertBox, card, html, show } from "../dom.js";
import { createTable } from "../table.js";
import { conflictMode, quoted, tableName } from "./tables.js";

const KINDS = { partition_key: "partition key", clustering: "clustering key", regular: "" };
const ORDERS = { asc: ", ascending", desc: ", descending", none: "" };

/** Returns the primary key as CREATE TABLE spells it. */
function keyOf(columns) {
  const names = (kind) =>
    columns.filter((column) => column.kind === kind).map((column) => quoted(column.name));
  const partition = names("partition_key");
  const first = partition.length > 1 ? `(${partition.join(", ")})` : partition[0];
  return `(${[first, ...names("clustering")].join(", ")})`;
}

function summary(table) {
  const name = tableName(table);
  const href = `#/key?${new URLSearchParams({ table: name })}`;
  const facts = [
    ["Primary key", html("code", {}, keyOf(table.columns))],
    ["Conflict mode", conflictMode(table)],
  ];
  const heading = [html("h2", {}, `Table ${name}`), html("a", { href }, "Find a key")];
  const list = facts.flatMap(([label, value]) => [html("dt", {}, label), html("dd", {}, value)]);
  return [html("div", { class: "row spread" }, heading), html("dl", {}, list)];
}

export function tableView({ parameters }) {
  const path = ["keyspace", "table"].map((name) => encodeURIComponent(parameters.get(name)));
  const identity = html("section", { class: "card" }, html("p", { class: "empty" }, "Loading…"));
  const columns = createTable([
    { label: "Column", value: (column) => quoted(column.name) },
    { label: "Type", value: (column) => column.type },
    {
      label: "Kind",
      value: (column) => (KINDS[column.kind] ?? column.kind) + ORDERS[column.clustering_order],
    },
  ]);
  const columnsCard = card("Columns", columns.element);
  return {
    elements: [identity, columnsCard],
    async update() {
      try {
        const table = await get(`console/tables/${path.join("/")}`);
        show(identity, summary(table));
        columns.update(table.columns, "");
        columnsCard.hidden = false;
      } catch (error) {
        show(identity, alertBox("bad", error.message));
        columnsCard.hidden = true;
      }
    },
  };
}
