// This module draws the overview: the doctor's findings, and the figures of the cluster or of the
// selected node.
import * as api from "./api.js";
import { badge, banner, card, loaded, loadedPage, meter, select, state, statusBadge, tiles }
  from "./components.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { icon } from "./icons.js";
import { POINTS_MAX, historySection } from "./overview_charts.js";
import { link, navigate } from "./route.js";
import { denied, session, use, useLoader } from "./store.js";
import { table } from "./table.js";

const LEVELS = ["bad", "warn", "note", "ok"];
const LEVEL_NAMES = { bad: "Problem", warn: "Warning", note: "Note", ok: "Healthy" };
// Each reason for a missing answer has a state and an explanation.
const SILENCES = {
  unreachable: ["unreachable", "cannot be reached"],
  timeout: ["no answer", "did not answer in time"],
  unsupported: ["no figures", "runs without the plugin console or monitoring"],
};

let knownNames = []; // The selector keeps its choices while the figures of another node load.

const silenceOf = (node) => SILENCES[node.reason] ?? ["no figures", "could not send its figures"];
const byName = (a, b) => a.name.localeCompare(b.name, "en", { numeric: true });

// loadOverview() requests only the points that are new, and appends them to the previous ones. The
// page thereby keeps the points of a node that has failed since.
async function loadOverview(node, previous) {
  const since = previous?.history.time_ms.at(-1);
  const next = await api.get("overview", { node, since });

  knownNames = [...next.nodes].sort(byName).map(({ name }) => name);
  if (since === undefined) return next;
  const startMs = (reply) => reply.time_ms - 1000 * reply.uptime_seconds;
  const hasRestarted = Math.abs(startMs(next) - startMs(previous)) > 2000;
  const hasReturned = next.nodes.some(({ name, answered, uptime_seconds: uptime }) =>
    answered && 1000 * uptime > next.time_ms - previous.time_ms + 60000
      && previous.nodes.some((old) => old.name === name && !old.answered));

  // A node that was only cut off can supply the points that are missing.
  if (hasRestarted || hasReturned || next.interval_ms !== previous.interval_ms) {
    return loadOverview(node, null);
  }
  for (const [name, column] of Object.entries(next.history)) {
    next.history[name] = [...previous.history[name], ...column].slice(-POINTS_MAX);
  }
  return next;
}

function partialBanner({ nodes }) {
  const silent = nodes.filter((node) => !node.answered);
  const title = silent.length === 0 ? "The totals are partial"
    : `The totals are partial: they cover ${nodes.length - silent.length} of ${nodes.length} nodes`;

  return banner({ tone: "warn", title }, silent.length === 0
    ? "Some keys have no leader at the moment, so their number may be out of date."
    : silent.map((node) => `${node.name} ${silenceOf(node)[1]}. `));
}

function backupTile({ last_backup: backup, nodes, time_ms: nowMs }) {
  const label = "Last backup";

  if (backup) {
    return { label, figure: `${format.age(Math.max(0, nowMs - backup.time_ms) / 1000)} ago`,
      detail: format.dateTime(backup.time_ms) };
  }
  if (!nodes.some((node) => node.persistent)) return null;
  // A node forgets its backups when it restarts.
  return nodes.every((node) => node.answered) ? { label, figure: "None", detail: "Since the start" }
    : { label, figure: "Unknown", detail: "None on these nodes" };
}

function figures(overview, isCombined) {
  const { now, history, partial } = overview;
  const latest = (name) => history[name].at(-1);
  const overall = now.hits / (now.hits + now.misses);
  const total = (label) => [label, partial && badge("warn", "partial")];

  return tiles(
    { label: total("Requests"), figure: format.rate(latest("requests")),
      detail: latest("errors") > 0
        ? h("span.bad.toned", `${format.count(latest("errors"))} errors/s`)
        : format.plural(now.clients, "client") },
    { label: total("Hit ratio"), figure: format.percent(latest("hit_ratio")),
      detail: Number.isNaN(overall) ? "No reads yet" : `${format.percent(overall)} overall` },
    { label: total("Latency"), figure: format.microseconds(latest("latency_p99_us")),
      detail: latest("latency_p99_us") == null ? "No recent commands"
        : isCombined ? "p99, slowest node" : "p99" },
    { label: total("Keys"), figure: format.count(now.keys),
      detail: `${format.count(latest("evictions"))} evictions/s` },
    { label: total("Memory"), figure: format.bytes(now.memory_bytes),
      detail: now.max_memory_bytes === 0 ? "No limit"
        : `${format.percent(now.memory_bytes / now.max_memory_bytes, 0)} of `
          + format.bytes(now.max_memory_bytes) },
    backupTile(overview));
}

function usage(usedBytes, maxBytes, color) {
  if (maxBytes === 0) return [format.bytes(usedBytes), h("span.muted", ", no limit")];
  return h(".usage", meter(usedBytes / maxBytes, color),
    h("span", format.bytes(usedBytes), h("span.muted", ` of ${format.bytes(maxBytes)}`)));
}

function nodesCard({ nodes }, selected) {
  const column = (title, valueOf, formatted, classes = "") => ({
    title,
    class: `number ${classes}`,
    sortBy: (node) => (node.answered ? valueOf(node) : null),
    cell: (node) => (node.answered ? formatted(valueOf(node), node) : format.MISSING),
  });
  const stateOf = (node) => (node.answered ? statusBadge("ok", "up")
    : statusBadge(node.reason === "unsupported" ? "plain" : "bad", silenceOf(node)[0]));

  return card({ title: "Nodes", name: "nodes" },
    table({ label: "Figures of the nodes", rows: [...nodes].sort(byName), isLimited: true,
      key: (node) => node.name, isSelected: (node) => node.name === selected },
    { title: "Node", class: "wrap", sortBy: (node) => node.name,
      cell: (node) => h(".row", h("a", { href: link("overview", { node: node.name }) },
        h("strong", node.name)), stateOf(node)) },
    column("Memory", (node) => node.now.memory_bytes,
      (bytes, node) => usage(bytes, node.now.max_memory_bytes), "with-usage"),
    column("CPU", (node) => node.latest.cpu, (ratio) => format.percent(ratio, 0)),
    column("Requests", (node) => node.latest.requests, format.rate),
    column("Errors", (node) => node.latest.errors, (rate) =>
      h("span", { class: rate > 0 && "bad toned" }, format.rate(rate)), "optional"),
    column("p99", (node) => node.latest.latency_p99_us, format.microseconds, "optional"),
    column("Keys held", (node) => node.now.keys, format.count, "optional"),
    column("Clients", (node) => node.now.clients, format.integer, "optional"),
    column("Uptime", (node) => node.uptime_seconds, format.age, "optional")));
}

// A database that evicts is meant to be full. One that cannot evict refuses writes at its limit.
function fillOf({ evicts, used_bytes: used, max_bytes: max }) {
  if (evicts || max === 0 || used < 0.9 * max) return [];
  return used < 0.99 * max ? ["warn", "nearly full"] : ["bad", "full"];
}

function databasesCard({ databases }, isCombined) {
  const rows = [...databases].sort((a, b) => (a.db ?? Infinity) - (b.db ?? Infinity));

  return card({ title: "Database limits", name: "databases",
    subtitle: isCombined && "A limit applies to each node. The fullest node is shown." },
  table({ label: "Database limits", rows, key: (row) => String(row.db) },
    { title: "Database", class: "wrap", cell: (row) => h(".row",
      h("strong", row.db === null ? "All others" : `DB ${row.db}`),
      fillOf(row).length > 0 && statusBadge(...fillOf(row))) },
    { title: "Memory", class: "number with-usage",
      cell: (row) => usage(row.used_bytes, row.max_bytes, fillOf(row)[0]) },
    { title: "Policy", class: "number", cell: (row) => h("code", row.policy) },
    isCombined && { title: "Node", class: "number optional", cell: (row) => row.node },
    { title: "Refused writes", class: "number optional",
      cell: (row) => format.integer(row.rejected_writes) }));
}

// A finding usually has the form "subject: explanation".
function finding({ level, text }) {
  const [, subject, explanation] = text.match(/^([^:.]{1,48}): (.*)$/s) ?? [];

  return h("li", { class: level },
    h("span.toned", { role: "img", "aria-label": LEVEL_NAMES[level] }, icon(level)),
    h("p", subject ? [h("strong", format.capitalized(subject), ": "), explanation]
      : format.capitalized(text)));
}

// A finding that several nodes have is listed once, with all their names.
function merged(findings) {
  const byText = new Map();

  for (const { level, node, text } of findings) {
    const ending = ` (on ${node})`;
    const shared = text.endsWith(ending) ? text.slice(0, -ending.length) : text;

    if (!byText.has(level + shared)) byText.set(level + shared, { level, shared, nodes: [] });
    if (shared !== text) byText.get(level + shared).nodes.push(node);
  }
  return [...byText.values()].map(({ level, shared, nodes }) =>
    ({ level, text: nodes.length > 0 ? `${shared} (on ${nodes.sort().join(", ")})` : shared }));
}

function doctorCard(doctor) {
  const bySeverity = (a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level);
  const findings = merged(doctor.data?.findings ?? []).sort(bySeverity);

  return card({ title: "Doctor", name: "doctor", tone: findings[0]?.level },
    loaded(doctor, () => h("ul.findings", findings.map(finding))));
}

function figuresView(overview, selected) {
  const isCombined = selected === undefined && overview.nodes.length > 1;
  const silent = overview.now === null && overview.nodes.find((node) => node.name === selected);

  return [
    selected === undefined && overview.partial && partialBanner(overview),
    silent ? h(".card", state({ symbol: "bad", tone: "bad", code: "silent",
      title: `${selected} ${silenceOf(silent)[1]}` }, "Its figures are unknown."))
      : figures(overview, isCombined),
    session().cluster && nodesCard(overview, selected),
    overview.databases.length > 1 && databasesCard(overview, isCombined),
    !silent && historySection(overview, isCombined),
  ];
}

export default {
  title: "Overview",
  subtitle: ({ node, server_version: version, cluster }, { query }) => (cluster
    ? `These are the figures of ${query.node || "the whole cluster"}, collected by ${node}.`
    : `${node} runs LoomCache ${version}.`),
  actions: ({ cluster }, { query }) => cluster && select({
    name: "node",
    "aria-label": "Node",
    value: query.node ?? "",
    onchange: (event) => navigate("overview", { node: event.target.value || null }),
  }, [["", "All nodes"],
    ...[...new Set([...knownNames, query.node])].filter(Boolean).map((name) => [name, name])]),
  view({ query }) {
    const selected = query.node || undefined;
    const overview = denied("overview") ?? useLoader(`overview ${selected ?? ""}`, 2500,
      (previous) => loadOverview(selected, previous));
    const doctor = session().can.doctor && use("doctor", 5000, "doctor");

    // The findings do not depend on the figures, because they may explain why there are none.
    return [doctor && doctorCard(doctor),
      loadedPage(overview, (data) => figuresView(data, selected))];
  },
};
