// Joins the status of the cluster and the reports of its nodes into the model that the views show.

import { sum } from "./format.js";

const HUES = [228, 32, 168, 332, 88, 275, 196, 8, 52, 135];

/** Returns the IP address of `address:port`. An IPv6 address keeps its brackets. */
export const ipOf = (address) => address.slice(0, address.lastIndexOf(":"));

/** Builds the model from a response of `/api/console/overview`. */
export function clusterOf({ status, nodes: reports, missing, backups, end_ms: endMs }, history) {
  const { members } = status;
  const nodes = members.map((member, index) => {
    const isMember = (it) => it.host_id === member.host_id;
    const report = reports.find(isMember);
    const ip = ipOf(member.address);
    const sharesIp = members.some((other) => !isMember(other) && ipOf(other.address) === ip);
    const datacenter = members.filter((other) => other.datacenter === member.datacenter);
    const shortAddress = sharesIp ? member.address : ip;
    return {
      ...member,
      number: index + 1,
      hue: HUES[index % HUES.length],
      name: member.name ? `${member.name} at ${shortAddress}` : shortAddress,
      labels: [member.name, shortAddress].filter(Boolean),
      share: member.partitions / (sum(datacenter, (it) => it.partitions) || 1),
      report,
      missingReason: report ? undefined : (missing.find(isMember)?.reason ?? "no response"),
      latest: report?.latest?.time_ms === endMs ? report.latest : undefined,
      hints: report?.hints ? sum(report.hints, (it) => it.pending) : undefined,
    };
  });
  const byHost = new Map(nodes.map((node) => [node.host_id, node]));
  return { status, nodes, backups, history, node: (host) => byHost.get(host) };
}

/** Adds up a value over the nodes that know it. The total is undefined if none does. */
export function totalOf(cluster, value) {
  const values = cluster.nodes.map(value).filter((it) => it !== undefined && it !== null);
  return { total: values.length ? sum(values, (it) => it) : undefined, nodes: values.length };
}

/** Says how many nodes a figure covers. */
export const coverage = (cluster, nodes) =>
  nodes >= cluster.nodes.length ? "all nodes" : `only ${nodes} of ${cluster.nodes.length} nodes`;
