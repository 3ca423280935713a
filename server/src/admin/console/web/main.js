// Starts the console: picks the view that the URL names, and refreshes it while it is visible.
//
// A view is a function that returns its `elements` and an `update(cluster)`, which may be async.

import { clusterOf } from "./cluster.js";
import { alertBox, marked, show } from "./dom.js";
import { time } from "./format.js";
import { healthOf } from "./health.js";
import { History } from "./history.js";
import { eventsView } from "./views/events.js";
import { hotKeysView } from "./views/hot-keys.js";
import { keyView } from "./views/key.js";
import { nodeView } from "./views/node.js";
import { nodesView } from "./views/nodes.js";
import { overviewView } from "./views/overview.js";
import { replicationView } from "./views/replication.js";
import { ringView } from "./views/ring.js";
import { slowQueriesView } from "./views/slow-queries.js";
import { statementsView } from "./views/statements.js";
import { tableView } from "./views/table.js";
import { tablesView } from "./views/tables.js";

const RETRY_MS = 3000;
const PAUSE_MIN_MS = 500;

const VIEWS = new Map([
  ["", overviewView],
  ["nodes", ({ id }) => (id ? nodeView(id) : nodesView())],
  ["events", eventsView],
  ["ring", ringView],
  ["tables", (target) => (target.parameters.has("table") ? tableView(target) : tablesView())],
  ["statements", statementsView],
  ["hot-keys", hotKeysView],
  ["replication", replicationView],
  ["slow-queries", slowQueriesView],
  ["key", keyView],
]);

const byId = (id) => document.getElementById(id);
const history = new History();
let cluster;
let connectionError;
let view;
let viewError;
let timer;

function showHeader() {
  const unreachable = connectionError && {
    level: "bad",
    summary: "State unknown",
    alerts: [["bad", `This page gets no data from its node: ${connectionError}`]],
  };
  const { level, summary, alerts } = unreachable || healthOf(cluster);
  if (viewError && !unreachable) alerts.push(["bad", `This view is not up to date: ${viewError}`]);
  const name = cluster?.status.cluster || "Starling";
  document.title = `${level === "good" ? "" : "! "}${name} · Starling console`;
  show(byId("cluster"), name);
  show(byId("health"), marked(level, summary));
  byId("health").className = `badge ${level}`;
  show(
    byId("alerts"),
    alerts.map(([kind, text]) => alertBox(kind, text, "li")),
  );
  byId("view").classList.toggle("outdated", Boolean(unreachable));
  if (!cluster) return;
  const { host_id: host, version } = cluster.status;
  show(byId("updated"), `as of ${time(history.endMs)}`);
  show(byId("server"), `Served by ${cluster.node(host)?.name ?? location.hostname}\n${version}`);
}

async function updateView() {
  if (!cluster) return;
  const updated = view;
  let message;
  try {
    await updated.update(cluster);
  } catch (error) {
    message = error.message;
  }
  if (updated === view) viewError = message;
  showHeader();
}

function route() {
  const [path, query] = location.hash.slice(2).split("?");
  const [first, id] = path.split("/");
  const name = VIEWS.has(first) ? first : "";
  for (const link of document.querySelectorAll("nav a")) {
    link.ariaCurrent = link.getAttribute("href") === `#/${name}` ? "page" : null;
  }
  view = VIEWS.get(name)({ id, parameters: new URLSearchParams(query) });
  viewError = undefined;
  byId("view").replaceChildren(...view.elements);
  scrollTo(0, 0);
  updateView();
}

/** Refreshes the page, and schedules the next refresh. `timer` is undefined meanwhile. */
async function refresh() {
  timer = undefined;
  let pauseMs = RETRY_MS;
  try {
    const overview = await history.refresh();
    cluster = clusterOf(overview, history);
    connectionError = undefined;
    pauseMs = Math.max(overview.refresh_in_ms, PAUSE_MIN_MS);
    updateView();
  } catch (error) {
    connectionError = error.message;
  }
  timer = setTimeout(() => (document.hidden ? pause() : refresh()), pauseMs);
  showHeader();
}

/** A hidden page requests nothing, so its tab must no longer claim a state. */
function pause() {
  document.title = "Paused · Starling console";
}

addEventListener("hashchange", route);
document.addEventListener("visibilitychange", () => {
  if (document.hidden || timer === undefined) return;
  clearTimeout(timer);
  refresh();
});
route();
refresh();
