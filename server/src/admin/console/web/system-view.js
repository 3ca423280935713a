// A collapsed table of `system_views`. It may be costly, so it is fetched only when opened.

import { get } from "./api.js";
import { alertBox, html, muted } from "./dom.js";
import { createTable } from "./table.js";

const text = (value) =>
  typeof value === "object" && value ? JSON.stringify(value) : `${value ?? ""}`;

export function systemView(title, name) {
  const content = html("div", { class: "stack" });
  const toggle = async (event) => {
    if (!event.target.open) return;
    content.replaceChildren(muted("Loading…"));
    try {
      content.replaceChildren(...render(name, await get(`view/${name}`)));
    } catch (error) {
      content.replaceChildren(alertBox("bad", error.message));
    }
  };
  return html(
    "div",
    { class: "card" },
    html("details", { toggle }, html("summary", {}, title), content),
  );
}

function render(name, { columns, rows, is_complete: isComplete, warnings = [] }) {
  const table = createTable(
    columns.map((column) => ({
      label: column.replaceAll("_", " "),
      value: (row) => row[column],
      cell: (row) => text(row[column]),
      class: rows.some((row) => typeof row[column] === "number") ? "number" : undefined,
    })),
  );
  table.update(rows, "No rows were returned.");
  const partial = isComplete
    ? []
    : ["The list is incomplete. Run the statement below for all rows."];
  return [
    ...[...warnings, ...partial].map((warning) => alertBox("warning", warning)),
    table.element,
    muted(`SELECT * FROM system_views.${name}`),
  ];
}
