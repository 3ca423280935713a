// Pictures of the token ring.
//
// The outer band has the ring partitions in token order. The inner band groups them by owner and
// carries the owners' numbers. A node that is down is hatched, and a dot marks a moving partition.

import { get } from "./api.js";
import { html, svg } from "./dom.js";
import { count, percent, plural } from "./format.js";

let latest = { epoch: undefined, partitions: [] };

/** Returns the rows of `system_views.ring`. They are fetched only if the metadata has changed. */
export async function partitionsOf({ status }) {
  if (status.ready && latest.epoch !== status.epoch) {
    latest = { epoch: status.epoch, partitions: (await get("view/ring")).rows };
  }
  return latest.partitions;
}

/** Returns the place at a radius and a fraction of the full turn, clockwise from the top. */
const place = (radius, turn) =>
  [Math.sin(2 * Math.PI * turn), -Math.cos(2 * Math.PI * turn)].map((it) =>
    (radius * it).toFixed(2),
  );

/** Returns the path of a band's segment. It has two arcs, because one cannot make a full circle. */
function segment(inner, outer, from, to) {
  const arc = (radius, sweep, end) =>
    [(from + to) / 2, end]
      .map((turn) => `A${radius},${radius} 0 0 ${sweep} ${place(radius, turn)}`)
      .join("");
  return `M${place(outer, from)}${arc(outer, 1, to)}L${place(inner, to)}${arc(inner, 0, from)}Z`;
}

function owner(node, owned, total, from) {
  const to = from + owned.length / total;
  const outer = owned.map(({ partition }) =>
    segment(96, 110, partition / total, (partition + 1) / total),
  );
  const inner = segment(60, 90, from, to);
  const [x, y] = place(75, (from + to) / 2);
  const isDown = node.state === "down";
  const title = `${node.name}: ${percent(to - from)} of the ring${isDown ? ", down" : ""}`;
  return svg(
    "a",
    { href: `#/nodes/${node.host_id}`, "--hue": node.hue },
    svg("title", {}, title),
    svg("path", { class: "owner", d: outer.join("") }),
    svg("path", { class: "owner share", d: inner }),
    isDown && svg("path", { d: inner + outer.join(""), fill: "url(#hatch)" }),
    isDown && svg("circle", { class: "owner", cx: x, cy: y, r: 10 }),
    to - from > 0.025 && svg("text", { class: "owner-number", x, y }, node.number),
  );
}

function picture(cluster, partitions, caption) {
  const total = partitions.length;
  let before = 0;
  const owners = cluster.nodes.map((node) => {
    const owned = partitions.filter((it) => it.owner === node.host_id);
    const from = before / total;
    before += owned.length;
    return owned.length ? owner(node, owned, total, from) : null;
  });
  const moving = partitions
    .filter((it) => it.moves_to)
    .map(({ partition }) => {
      const [cx, cy] = place(115, (partition + 0.5) / total);
      return svg("circle", { class: "moving", cx, cy, r: 1.3 });
    });
  const tile = {
    width: 6,
    height: 6,
    patternUnits: "userSpaceOnUse",
    patternTransform: "rotate(45)",
  };
  const drawing = svg(
    "svg",
    { viewBox: "-118 -118 236 236", role: "group", "aria-label": "Token ring" },
    svg("pattern", { id: "hatch", ...tile }, svg("path", { class: "hatch", d: "M3,0V6" })),
    owners,
    moving,
    svg("text", { class: "total", y: -10 }, count(total)),
    svg("text", { y: 13 }, "ring partitions"),
    moving.length > 0 && svg("text", { y: 28 }, `● ${count(moving.length)} moving`),
  );
  return html("figure", { class: "ring" }, drawing, caption && html("figcaption", {}, caption));
}

/** Returns one picture for each data center. */
export function ringPictures(cluster, partitions) {
  if (!partitions.length) return html("p", { class: "empty" }, "The ring is not known yet.");
  const names = [...new Set(partitions.map((it) => it.data_center))];
  return names.map((name) =>
    picture(
      cluster,
      partitions.filter((it) => it.data_center === name),
      names.length > 1 && name,
    ),
  );
}

/** Draws the ring as a straight line, with a mark for each of `marked`. */
export function ringStrip(node, marked, total) {
  const d = marked.map(({ partition }) => `M${partition},0h1v1h-1Z`).join("");
  const label = plural(marked.length, "ring partition");
  const attributes = {
    viewBox: `0 0 ${total} 1`,
    preserveAspectRatio: "none",
    "aria-label": label,
  };
  return svg(
    "svg",
    { class: "strip", role: "img", ...attributes },
    svg("path", { class: "owner", "--hue": node.hue, d }),
  );
}
