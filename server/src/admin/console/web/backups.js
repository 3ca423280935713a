// The card of the overview with the age of the last backup, and the latest backups and restores.

import { badge, card, html, muted, show } from "./dom.js";
import { dateTime, plural } from "./format.js";
import { createTable } from "./table.js";
import { description } from "./views/events.js";

/** The same limit as in the alert BackupOld. */
const OLD_S = 36 * 3600;

function ago(seconds) {
  if (seconds < 60) return "less than a minute ago";
  if (seconds < 2 * 3600) return `${plural(Math.floor(seconds / 60), "minute")} ago`;
  if (seconds < 48 * 3600) return `${plural(Math.floor(seconds / 3600), "hour")} ago`;
  return `${plural(Math.floor(seconds / 86400), "day")} ago`;
}

function summary({ age_s: age, attempt_age_s: attemptAge }) {
  const last =
    age === null
      ? badge("warning", "No complete backup is known")
      : badge(age > OLD_S ? "warning" : "good", `Last backup ${ago(age)}`);
  const unfinished = `A backup was attempted ${ago(attemptAge)}, and none has completed since.`;
  return [html("p", {}, last), attemptAge !== null && muted(unfinished)];
}

export function createBackupCard() {
  const state = html("div");
  const table = createTable([
    { label: "Time", cell: (row) => dateTime(row.time_ms) },
    { label: "Subject", cell: (row) => row.subject },
    { label: "What happened", class: "wide", cell: description },
  ]);
  const more = html("p", {}, html("a", { href: "#/events?kind=backup" }, "Earlier events"));
  return {
    element: card("Backups and restores", state, table.element, more),
    update({ backups }) {
      show(state, summary(backups));
      table.update(backups.events, "There were none since the nodes started.");
    },
  };
}
