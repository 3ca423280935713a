// Looks up a key: its preference list, and what each replica and fallback node stores.

import { get } from "../api.js";
import { alertBox, badge, card, html, muted, show } from "../dom.js";
import { bytes, count, dateTime, time } from "../format.js";
import { nodeLink } from "../health.js";
import { createTable } from "../table.js";
import { primaryKey, tableName } from "./tables.js";

const COPY_LEVELS = { current: "good", stale: "warning", missing: "warning", differs: "warning" };
const STATE_LEVELS = { up: "good", down: "bad" };

const lines = (texts) => html("code", {}, texts.join("\n"));

function stored(node) {
  const at = (us) => dateTime(us / 1000);
  return lines(
    [
      ...node.versions.map((it) => `dot ${it.dot}, ${at(it.written_us)}`),
      ...node.cells.map((it) => `${it.column}, ${at(it.written_us)}`),
      node.deleted_us && `deleted ${at(node.deleted_us)}`,
      node.version_vector.length && `version vector ${node.version_vector.join(" ")}`,
      node.omitted && `and ${count(node.omitted)} more`,
      node.digest && `${bytes(node.bytes)}, digest ${node.digest}`,
    ].filter(Boolean),
  );
}

function replicas(found, cluster) {
  const table = createTable([
    {
      label: "Node",
      cell: (it) => (cluster.node(it.host) ? nodeLink(cluster.node(it.host)) : it.node),
    },
    {
      label: "Role",
      cell: (it) => (it.stands_in_for ? `stand-in for ${it.stands_in_for}` : it.role),
    },
    { label: "State", cell: (it) => badge(STATE_LEVELS[it.state] ?? "warning", it.state) },
    {
      label: "Copy",
      cell: ({ copy }) => (COPY_LEVELS[copy] ? badge(COPY_LEVELS[copy], copy) : copy),
    },
    { label: "Hints for", cell: (it) => it.hints_for.join(", ") },
    { label: "Stored", class: "wide", cell: stored },
  ]);
  table.update(found.nodes, "The key has no replicas.");
  return card(
    `Token ${found.token}, ring partition ${found.partition}`,
    found.warnings.map((warning) => alertBox("warning", warning)),
    table.element,
    muted(`Read at ${time(Date.now())}. A look-up does not trigger read repair.`),
  );
}

export function keyView({ parameters }) {
  let cluster;
  let tables;
  const input = (name, more) =>
    html("input", {
      name,
      value: parameters.get(name) ?? "",
      required: "",
      autocapitalize: "off",
      ...more,
    });
  const showColumns = () => {
    const chosen = tables?.find((it) => tableName(it) === table.value);
    show(keyLabel, chosen ? `Primary key (${primaryKey(chosen)})` : "Primary key");
  };
  const table = input("table", {
    list: "table-names",
    placeholder: "shop.carts",
    input: showColumns,
  });
  const key = input("key", { placeholder: "'alice', 1", spellcheck: "false" });
  const [keyLabel, names] = [
    html("span", {}, "Primary key"),
    html("datalist", { id: "table-names" }),
  ];
  const result = html("div");

  let latest;
  async function lookUp() {
    const query = { table: table.value, key: key.value };
    latest = query;
    history.replaceState(null, "", `#/key?${new URLSearchParams(query)}`);
    show(result, muted("Loading…"));
    const content = await get("replicas", query)
      .then((found) => replicas(found, cluster))
      .catch((error) => alertBox("bad", error.message));
    if (latest === query) result.replaceChildren(content);
  }

  const submit = (event) => {
    event.preventDefault();
    if (cluster) lookUp();
  };
  const form = html(
    "form",
    { class: "row", submit },
    html("label", {}, "Table", table),
    html("label", {}, keyLabel, key),
    html("button", { class: "button" }, "Find replicas"),
    names,
  );
  const help = muted(
    "Write the key as CQL literals, separated by commas. Text needs single quotes.",
  );
  return {
    elements: [card("Find a key", form, help), result],
    async update(newCluster) {
      if (!cluster && parameters.has("key")) queueMicrotask(lookUp);
      cluster = newCluster;
      if (tables) return;
      tables = (await get("console/tables")).tables;
      show(
        names,
        tables.map((it) => html("option", { value: tableName(it) })),
      );
      showColumns();
    },
  };
}
