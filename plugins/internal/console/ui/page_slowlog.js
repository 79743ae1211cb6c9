// This module draws the slow log.
import { Filter, card, loadedPage, metered, state } from "./components.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { use } from "./store.js";
import { table } from "./table.js";
import { untrusted } from "./text.js";

const filter = new Filter();

function commandCell({ args: [command, ...rest], hidden }) {
  const quoted = (word) => (word === "" || word.includes(" ") ? `"${word}"` : word);

  return [h("strong", untrusted(command ?? "")), h("code", " "),
    hidden ? h("span.muted", "The arguments are hidden from this user.")
      : rest.length > 0 && untrusted(rest.map(quoted).join(" "))];
}

function slowlogView({ entries }) {
  const rows = filter.apply(entries, (entry) => [...entry.args, entry.client, entry.name]);
  const longest = Math.max(...entries.map((entry) => entry.duration_us));

  if (entries.length === 0) {
    return h(".card", state({ symbol: "slowlog", title: "No command was slow" },
      "A command appears here if it runs for longer than ", h("code", "server.slowlog_threshold"),
      "."));
  }
  return card({ title: format.plural(entries.length, "slow command"), name: "slowlog",
    actions: filter.field("Filter the commands") },
  rows.length === 0 ? filter.noMatch()
    : table({ label: "Slow commands", rows, key: (entry) => entry.id },
      { title: "Time", class: "narrow", sortBy: (entry) => entry.id,
        cell: (entry) => format.dateTime(1000 * entry.time) },
      { title: "Command", class: "wrap", cell: (entry) => h(".clamped", commandCell(entry)) },
      { title: "Client", class: "optional",
        cell: ({ client, name }) => [client, name && h("p.muted", untrusted(name))] },
      { title: "Duration", class: "bar short", sortBy: (entry) => entry.duration_us,
        cell: ({ duration_us: us }) =>
          metered(format.microseconds(us), us / longest, "series-3") }));
}

export default {
  title: "Slow log",
  subtitle: ({ node }) => `These are the latest slow commands of ${node}.`,
  view: () => loadedPage(use("slowlog", 3000, "slowlog"), slowlogView),
};
