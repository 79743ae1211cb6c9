// This module draws the keys page: hot keys, big keys, prefixes, and the tab of the key browser.
import { badge, banner, card, loadedPage, metered, state, tabs, tiles } from "./components.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { keyBrowser } from "./key_browser.js";
import { link } from "./route.js";
import { session, use } from "./store.js";
import { numberColumn, table } from "./table.js";
import { untrusted } from "./text.js";

const ROWS = 20;
const TABS = [["hot", "Hot keys"], ["big", "Big keys"], ["prefixes", "Prefixes"],
  ["browser", "Browser"]].map(([name, title]) => ({ name, title, href: link(`keys/${name}`) }));

const rowKey = (row) => `${row.db} ${row.key ?? row.prefix}`;
const browserLink = (parameters, content, title) => (session().can.keys
  ? h("a", { href: link("keys/browser", parameters), title }, content) : content);

const KEY_COLUMN = {
  title: "Key",
  class: "fill",
  sortBy: (row) => row.key,
  cell: ({ key, db, truncated }) =>
    (truncated ? [untrusted(key), "…"] : browserLink({ db, key }, untrusted(key), key)),
};
const TYPE_COLUMN = { title: "Type", class: "optional", cell: (row) => badge("plain", row.type) };

// The column of databases appears only if a row is not in database 0.
const databaseColumn = (rows) =>
  rows.some((row) => row.db > 0) && numberColumn("DB", "db", format.integer);

function barColumn(title, field, formatted, rows, color) {
  const largest = Math.max(...rows.map((row) => row[field]));

  return {
    title,
    class: "bar",
    sortBy: (row) => row[field],
    cell: (row) => metered(formatted(row[field]), row[field] / largest, color),
  };
}

function hotKeys({ hot_keys: rows, half_life_s: halfLife }) {
  return card({ title: "Most requested keys", name: "hot",
    subtitle: `The rates are moving averages with a half-life of ${halfLife} s.` },
  rows.length === 0
    ? state({ title: "No key is hot" }, "Keys appear here as soon as clients read or write them.")
    : table({ label: "Hot keys", rows, key: rowKey }, KEY_COLUMN, databaseColumn(rows),
      barColumn("Requests", "per_s", format.rate, rows),
      numberColumn("Share", "share", format.percent, "optional"),
      numberColumn("Hits", "hits_per_s", format.rate, "optional"),
      numberColumn("Misses", "misses_per_s", format.rate, "optional"),
      numberColumn("Writes", "writes_per_s", format.rate, "optional")));
}

function bigKeys({ big_keys: big, long_keys: long }) {
  const list = (title, name, rows, column, emptyTitle) => card({ title, name }, rows.length === 0
    ? state({ title: emptyTitle }, "A scan in the background measures the keys.")
    : table({ label: title, rows, key: rowKey },
      KEY_COLUMN, databaseColumn(rows), TYPE_COLUMN, column));

  return h(".columns.top",
    list("Most memory", "big", big, barColumn("Memory", "bytes", format.bytes, big),
      "No keys were found"),
    list("Most elements", "long", long,
      barColumn("Elements", "elements", format.count, long, "series-2"),
      "No collections were found"));
}

function prefixCell({ prefix, db }) {
  if (prefix === undefined) return h("span.muted", "All other prefixes");
  if (prefix === "") return h("span.muted", "Keys without a prefix");
  // In a pattern, a backslash (\x5c) removes the special meaning of the next character.
  const match = `${prefix.replace(/[*?[\]]|\\x5c/g, "\\x5c$&")}*`;

  return browserLink({ db, match }, untrusted(prefix), prefix);
}

function prefixes({ prefixes: named, other_prefixes: other }) {
  const hasOther = other.keys + other.hits_per_s + other.misses_per_s + other.writes_per_s > 0;
  const rows = hasOther ? [...named, other] : named;

  return card({ title: "Memory and traffic by prefix", name: "prefixes" }, rows.length === 0
    ? state({ title: "No prefixes were found" }, "A key such as ", h("code", "user:42"),
      " counts toward the prefix ", h("code", "user:"), ".")
    : table({ label: "Prefixes", rows, key: rowKey },
      { title: "Prefix", class: "fill", cell: prefixCell, sortBy: (row) => row.prefix ?? "~" },
      databaseColumn(rows),
      barColumn("Memory", "bytes", format.bytes, rows),
      numberColumn("Keys", "keys", format.count, "optional"),
      numberColumn("Hit ratio", "hit_ratio", format.percent),
      numberColumn("Hits", "hits_per_s", format.rate, "optional"),
      numberColumn("Misses", "misses_per_s", format.rate, "optional"),
      numberColumn("Writes", "writes_per_s", format.rate, "optional")));
}

function figures({ total }) {
  const reads = total.hits_per_s + total.misses_per_s;
  const detail = total.scan_complete ? "At the latest scan" : "The first scan is running";

  return tiles(
    { label: "Keys", figure: format.count(total.keys), detail },
    { label: "Memory", figure: format.bytes(total.bytes), detail },
    { label: "Reads", figure: format.rate(reads),
      detail: reads > 0 ? `${format.percent(total.hits_per_s / reads)} hits` : "No recent reads" },
    { label: "Writes", figure: format.rate(total.writes_per_s),
      detail: total.writes_per_s > 0
        ? `${format.percent(total.writes_per_s / (reads + total.writes_per_s))} of the traffic`
        : "No recent writes" });
}

function incompleteBanner({ nodes, total }) {
  const silent = nodes.filter((node) => !node.answered);

  return (silent.length > 0 || total.coverage < 1) && banner(
    { tone: "warn", title: "These figures are incomplete" },
    silent.map((node) => `${node.name} did not reply (${node.reason}). `),
    `The replies cover ${format.percent(total.coverage, 0)} of the slots.`);
}

export default {
  title: "Keys",
  subtitle: ({ node, cluster }) =>
    `These are the keys of ${cluster ? "the whole cluster" : node}.`,
  view({ tab, query }) {
    const name = TABS.some((other) => other.name === tab) ? tab : "hot";
    const topView = { hot: hotKeys, big: bigKeys, prefixes }[name];

    return [
      tabs("Views of the keys", name, TABS),
      name === "browser" ? keyBrowser(query)
        : loadedPage(use("top", 3000, "top", { count: ROWS }),
          (top) => [incompleteBanner(top), figures(top), topView(top)]),
    ];
  },
};
