// The last hour of the cluster or of one node. It is fetched once, and then only extended.

import { get } from "./api.js";

export const HOUR_MS = 3600000;

/** The latest points are fetched again, because a node may have been late with its sample. */
const OVERLAP_INTERVALS = 2;

export class History {
  points = [];
  endMs;
  intervalMs;
  #node;
  /** The host ids of the members that the last response lacked. */
  #missing = [];

  /** `node` is a host id, or undefined for the whole cluster. */
  constructor(node) {
    this.#node = node;
  }

  /** Fetches the new points, and returns the whole response. */
  async refresh() {
    const since = this.endMs && this.endMs - OVERLAP_INTERVALS * this.intervalMs;
    let overview = await get("console/overview", { since_ms: since, node: this.#node });
    // A member that reports again may have samples of the time in which it was missing.
    if (since && overview.nodes.some((node) => this.#missing.includes(node.host_id))) {
      overview = await get("console/overview", { node: this.#node });
    }
    this.#missing = overview.missing.map((node) => node.host_id);
    const byTime = new Map(this.points.map((point) => [point.time_ms, point]));
    for (const point of overview.points) {
      // A node that has gone down since must not take its part out of a known point.
      if (point.nodes >= (byTime.get(point.time_ms)?.nodes ?? 0)) byTime.set(point.time_ms, point);
    }
    this.endMs = overview.end_ms;
    this.intervalMs = overview.interval_ms;
    this.points = [...byTime.values()]
      .filter((point) => point.time_ms > this.endMs - HOUR_MS && point.time_ms <= this.endMs)
      .sort((one, other) => one.time_ms - other.time_ms);
    return overview;
  }

  /** The point of the latest interval, if there is one. */
  get latest() {
    const last = this.points.at(-1);
    return last?.time_ms === this.endMs ? last : undefined;
  }

  /** Converts a count of one interval to a rate. */
  perSecond(count) {
    return count === undefined ? undefined : (count * 1000) / this.intervalMs;
  }

  /** Whether a point lacks the samples of some nodes. */
  isPartial(point) {
    return !this.#node && point.nodes < point.members;
  }
}

export const errorsOf = (point) => point && point.timeouts + point.unavailable + point.other_errors;
