// This module draws the history: starts, crashes, findings, elections and changes of settings.
import { Filter, badge, card, loadedPage } from "./components.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { use } from "./store.js";
import { table } from "./table.js";

const filter = new Filter();

const toneOf = ({ level, text }) =>
  (level !== "note" ? level : text.startsWith("ended: ") ? "ok" : "plain");

function historyView({ events }) {
  const numbered = events.map((event, i) => ({ ...event, age: i }));
  const rows = filter.apply(numbered, ({ kind, nodes, text }) => [kind, ...nodes, text]);

  return card({ title: format.plural(events.length, "event"), name: "history",
    actions: filter.field("Filter the events") },
  rows.length === 0 ? filter.noMatch()
    : table({ label: "Events", rows },
      { title: "Time", class: "narrow", sortBy: (event) => -event.age,
        cell: (event) => format.dateTime(1000 * event.time) },
      { title: "Kind", class: "narrow optional", sortBy: (event) => event.kind,
        cell: (event) => badge(toneOf(event), event.kind) },
      { title: "Event", class: "wrap", cell: (event) => event.text },
      { title: "Recorded by", class: "optional", cell: (event) => event.nodes.join(", ") }));
}

export default {
  title: "History",
  subtitle: ({ node, cluster }) =>
    `These are the latest events of ${cluster ? "all members" : node}, the newest first.`,
  view: () => loadedPage(use("history", 5000, "history"), historyView),
};
