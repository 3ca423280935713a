// What has recently happened in the cluster, newest first.

import { get } from "../api.js";
import { badge, card, html, marked, muted, show } from "../dom.js";
import { dateTime } from "../format.js";
import { missingAlert, nodeLink } from "../health.js";
import { createTable, numeric } from "../table.js";

const KINDS = ["node", "membership", "schema", "handoff", "store", "backup"];

export function description({ kind, description: text }) {
  if (text === "is down") return badge("bad", text);
  if (/^(backup|restore) failed/.test(text)) return html("b", {}, marked("bad", text));
  return kind === "store" ? html("b", {}, marked("warning", text)) : text;
}

/** Parses a CQL timestamp. Not every browser reads that form. */
const parseTime = (text) => Date.parse(text.replace(" ", "T").replace("+0000", "Z"));

/** Returns the member that an event is about. The address of a former member may be reused. */
function nodeOf(event, { nodes }) {
  if (event.description === "is no longer a member") return undefined;
  const candidates = nodes.filter((node) => node.address === event.subject);
  return candidates.length === 1 ? candidates[0] : undefined;
}

export function eventsView({ parameters }) {
  const kind = parameters.get("kind");
  const table = createTable([
    { label: "Time", value: (row) => row.ms, cell: (row) => dateTime(row.ms) },
    { label: "Kind", value: (row) => row.kind },
    {
      label: "Subject",
      value: (row) => row.subject,
      cell: (row) => (row.node ? nodeLink(row.node) : row.subject),
    },
    { label: "What happened", class: "wide", cell: description },
    numeric("Seen by nodes", (row) => row.seen_by),
  ]);
  const choice = (it) =>
    html(
      "button",
      {
        "aria-pressed": String(it === kind),
        click: () => (location.hash = it ? `#/events?kind=${it}` : "#/events"),
      },
      it ?? "all",
    );
  const choices = html("p", { class: "choices" }, [null, ...KINDS].map(choice));
  const missing = html("div");
  const note = muted("Each node keeps its latest events in memory, and loses them when it stops.");
  return {
    elements: [card("Events", choices, missing, table.element, note)],
    async update(cluster) {
      const response = await get("console/events");
      const rows = response.rows
        .filter((row) => !kind || row.kind === kind)
        .map((row) => ({
          ...row,
          ms: parseTime(row.time),
          node: nodeOf(row, cluster),
        }));
      show(missing, missingAlert(cluster, response.missing));
      table.update(rows, "No events were found.");
    },
  };
}
