// This module draws the overview: the main figures, their history, and the doctor's findings.
import * as api from "./api.js";
import { legend, lineChart, timeAxis } from "./charts.js";
import { card, loaded, loadedPage, segments, tiles } from "./components.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { icon } from "./icons.js";
import { denied, session, use, useLoader } from "./store.js";

const POINTS_MAX = 720;
const MINUTE_MS = 60000;
const LEVELS = ["bad", "warn", "note", "ok"];
const LEVEL_NAMES = { bad: "Problem", warn: "Warning", note: "Note", ok: "Healthy" };

// Each line is a column of the history and its label.
const CHARTS = [
  { title: "Requests", format: format.rate, tick: format.count, atLeast: 4,
    lines: [["requests", "Commands"]] },
  { title: "Hit ratio", format: format.percent, tick: (ratio) => format.percent(ratio, 0),
    lines: [["hit_ratio", "Hits"]], color: "series-2", empty: "No reads in this period" },
  { title: "Latency", format: format.microseconds, atLeast: 4, empty: "No commands in this period",
    lines: [["latency_p99_us", "p99"], ["latency_p50_us", "p50"]] },
  { title: "Memory", format: format.bytes, atLeast: 4096,
    lines: [["memory_bytes", "Used"], ["max_memory_bytes", "Limit"]] },
  { title: "Evictions", format: format.rate, tick: format.count, atLeast: 4, color: "series-3",
    lines: [["evictions", "Evicted"], ["expirations", "Expired"]] },
  { title: "Keys", format: format.count, atLeast: 4, lines: [["keys", "Keys"]] },
];

let chosenSpanMs = 60 * MINUTE_MS;

// loadOverview() requests only the points that are new, and appends them to the previous ones.
async function loadOverview(previous) {
  const since = previous?.history.time_ms.at(-1);

  if (since === undefined) return api.get("overview");
  const next = await api.get("overview", { since });
  const startMs = (reply) => reply.time_ms - 1000 * reply.uptime_seconds;
  const hasRestarted = Math.abs(startMs(next) - startMs(previous)) > 2000;

  if (hasRestarted || next.interval_ms !== previous.interval_ms) return api.get("overview");
  for (const [name, column] of Object.entries(next.history)) {
    next.history[name] = [...previous.history[name], ...column].slice(-POINTS_MAX);
  }
  return next;
}

function figures({ now, history, policy }) {
  const latest = (name) => history[name].at(-1);
  const overall = now.hits / (now.hits + now.misses);

  return tiles(
    { label: "Hit ratio", figure: format.percent(latest("hit_ratio")),
      detail: Number.isNaN(overall) ? "No reads yet" : `${format.percent(overall)} overall` },
    { label: "Requests", figure: format.rate(latest("requests")),
      detail: format.plural(now.clients, "client") },
    { label: "Latency, p99", figure: format.microseconds(latest("latency_p99_us")),
      detail: latest("latency_p50_us") == null ? "No recent commands"
        : `Median ${format.microseconds(latest("latency_p50_us"))}` },
    { label: "Memory", figure: format.bytes(now.memory_bytes),
      detail: now.max_memory_bytes === 0 ? "No limit"
        : `${format.percent(now.memory_bytes / now.max_memory_bytes, 0)} of `
          + format.bytes(now.max_memory_bytes) },
    { label: "Evictions", figure: format.rate(latest("evictions")), detail: `Policy ${policy}` });
}

function chartCard(chart, { history }, axis) {
  const series = chart.lines.map(([column, label], i) => {
    const isLimit = column === "max_memory_bytes";
    const values = history[column].map((value) => (isLimit && value === 0 ? null : value));

    return {
      label,
      color: i === 0 ? chart.color ?? "series-1" : isLimit ? "series-4" : "series-2",
      filled: i === 0,
      dashed: isLimit,
      value: chart.format(values.at(-1)),
      points: history.time_ms.map((x, k) => ({ x, y: values[k] })).filter(({ x }) => x >= axis.min),
    };
  });

  return card({ title: chart.title, name: chart.title, actions: legend(series) }, lineChart({
    label: `${chart.title} over time`,
    series,
    x: axis,
    y: chart,
    empty: (history.time_ms.length > 0 && chart.empty) || "Waiting for the first measurement",
  }));
}

function historySection(overview) {
  const times = overview.history.time_ms;
  const endMs = times.at(-1) ?? overview.time_ms;
  const longestMs = Math.max(60 * MINUTE_MS, POINTS_MAX * overview.interval_ms);
  const spans = [...new Set([5 * MINUTE_MS, 15 * MINUTE_MS, 60 * MINUTE_MS, longestMs])];
  // The axis of a node that has just started covers only the time since the start.
  const recordedMs = Math.max(MINUTE_MS, endMs - (times[0] ?? endMs));
  const axis = timeAxis(endMs, Math.min(chosenSpanMs, recordedMs));
  const titleOf = (ms) => format.seconds(ms / 1000).replace(/ 0 \w+$/, "");

  return [
    h(".section-header", h("h2", "History"),
      segments("Period", chosenSpanMs, spans.map((ms) => [ms, titleOf(ms)]),
        (ms) => { chosenSpanMs = ms; })),
    h(".charts", CHARTS.map((chart) => chartCard(chart, overview, axis))),
  ];
}

// A finding usually has the form "subject: explanation".
function finding({ level, text }) {
  const [, subject, explanation] = text.match(/^([^:.]{1,48}): (.*)$/s) ?? [];

  return h("li", { class: level },
    h("span.toned", { role: "img", "aria-label": LEVEL_NAMES[level] }, icon(level)),
    h("p", subject ? [h("strong", format.capitalized(subject), ": "), explanation]
      : format.capitalized(text)));
}

function doctorCard(doctor) {
  const bySeverity = (a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level);

  return card({ title: "Doctor", name: "doctor" }, loaded(doctor, ({ findings }) =>
    h("ul.findings", [...findings].sort(bySeverity).map(finding))));
}

export default {
  title: "Overview",
  subtitle: ({ node, server_version: version, cluster }) =>
    `${node} runs LoomCache ${version}${cluster ? ". The figures are for this node only" : ""}.`,
  view() {
    const overview = denied("overview") ?? useLoader("overview", 2500, loadOverview);
    const doctor = session().can.doctor && use("doctor", 5000, "doctor");

    return loadedPage(overview, (data) =>
      [figures(data), doctor && doctorCard(doctor), historySection(data)]);
  },
};
