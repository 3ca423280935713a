// Decides what the page says about the health of the cluster and of each node.
//
// The level is `good` only if every node has reported that it is ready and there is no problem.

import { alertBox, badge, html } from "./dom.js";
import { moment, plural } from "./format.js";

/** Returns the level and the summary for the header, and the alerts below it. */
export function healthOf({ status, nodes }) {
  const down = nodes.filter((node) => node.state === "down");
  const missing = nodes.filter((node) => !node.report);
  const unready = nodes.filter((node) => node.report?.unready_reason);
  const uncounted = nodes.filter((node) => node.report && !node.report.hints);
  const stuck = nodes.filter((node) => node.report?.hints?.some((it) => isStuck(it, nodes)));
  const alerts = [
    ...status.problems.map((text) => ["bad", text]),
    ...unready.map((node) => [
      "warning",
      `${node.name} is not ready: ${node.report.unready_reason}`,
    ]),
    ...uncounted.map((node) => ["warning", `${node.name} has not counted its hints`]),
    ...stuck.map((node) => ["warning", `${node.name} cannot deliver its hints`]),
  ];
  if (!status.ready && !unready.some((node) => node.host_id === status.host_id)) {
    alerts.unshift(["warning", `This node is not ready: ${status.reason}`]);
  }
  if (missing.length) {
    alerts.push(["warning", missingText(missing.map((node) => [node.name, node.missingReason]))]);
  }
  const verdict = (level, summary) => ({ level, summary, alerts });
  if (down.length) return verdict("bad", `${down.length} of ${plural(nodes.length, "node")} down`);
  if (missing.length) return verdict("warning", `No report from ${plural(missing.length, "node")}`);
  if (alerts.length) return verdict("warning", "Needs attention");
  return verdict("good", `${nodes.length} of ${plural(nodes.length, "node")} ready`);
}

const isStuck = (hints, nodes) =>
  hints.is_stuck && nodes.some((node) => node.host_id === hints.target && node.report);

const missingText = (missing) =>
  `The figures do not include ${missing.map(([name, why]) => `${name} (${why})`).join(", ")}`;

/** Names the nodes that a response lacks, unless the alerts of the page already do. */
export function missingAlert(cluster, missing) {
  const isNamed = (it) => cluster.node(it.host_id)?.missingReason;
  const named = missing.map((it) => [cluster.node(it.host_id)?.name ?? it.address, it.reason]);
  return missing.every(isNamed) ? null : alertBox("warning", missingText(named));
}

export function nodeBadge(node) {
  if (node.state === "down") {
    return badge("bad", node.down_since_ms ? `down since ${moment(node.down_since_ms)}` : "down");
  }
  if (!node.report) return badge("warning", node.missingReason);
  if (node.report.unready_reason) return badge("warning", "not ready");
  return ["joining", "leaving", "lost"].includes(node.role)
    ? badge("warning", node.role)
    : badge("good", "up");
}

/** Links to a node's page. The number identifies the node in the picture of the ring. */
export function nodeLink(node) {
  const number = html("span", { class: "node-number", "--hue": node.hue }, node.number);
  const [label, address] = node.labels;
  const link = html("a", { href: `#/nodes/${node.host_id}` }, label);
  const below = address ? [html("div", { class: "muted" }, address)] : [];
  return html("span", { class: "node" }, number, html("div", {}, link, ...below));
}
