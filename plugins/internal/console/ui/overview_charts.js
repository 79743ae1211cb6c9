// This module draws the history on the overview.
import { legend, lineChart, timeAxis } from "./charts.js";
import { card, segments } from "./components.js";
import { h } from "./dom.js";
import * as format from "./format.js";

export const POINTS_MAX = 720;
const MINUTE_MS = 60000;

const wholePercent = (ratio) => format.percent(ratio, 0);
const hasDisk = ({ nodes }) => nodes.some((node) => node.persistent);
const isReplicated = (overview) => hasDisk(overview) && overview.nodes.length > 1;

// Each line is a column of the history and its label. `combined` explains the figure of a cluster,
// and `applies` hides a chart.
const CHARTS = [
  { title: "Requests", format: format.rate, tick: format.count, atLeast: 4,
    lines: [["requests", "Commands"]] },
  { title: "Errors", format: format.rate, tick: format.count, atLeast: 4, color: "series-4",
    lines: [["errors", "Error replies"]] },
  { title: "Latency", combined: "slowest node", format: format.microseconds, atLeast: 4,
    empty: "No commands in this period",
    lines: [["latency_p99_us", "p99"], ["latency_p50_us", "p50"]] },
  { title: "Hit ratio", format: format.percent, tick: wholePercent,
    lines: [["hit_ratio", "Hits"]], color: "series-2", empty: "No reads in this period" },
  { title: "Memory", combined: "sum of the nodes", format: format.bytes, atLeast: 4096,
    lines: [["memory_bytes", "Used"], ["max_memory_bytes", "Limit"]] },
  { title: "Evictions", format: format.rate, tick: format.count, atLeast: 4, color: "series-3",
    lines: [["evictions", "Evicted"], ["expirations", "Expired"]] },
  { title: "Keys", combined: "without copies", format: format.count, atLeast: 4,
    lines: [["keys", "Keys"]], empty: "Unknown without every leader" },
  { title: "CPU", combined: "sum of the nodes", format: wholePercent, atLeast: 0.04,
    color: "series-2", lines: [["cpu", "Share of one core"]] },
  { title: "Replication lag", combined: "slowest follower", single: "its slowest follower",
    format: format.count, atLeast: 4, color: "series-3", applies: isReplicated,
    lines: [["replication_lag", "Entries"]], empty: "Only a leader measures the lag" },
  { title: "Disk writes", format: (bytes) => `${format.bytes(bytes)}${bytes == null ? "" : "/s"}`,
    isBinary: true, atLeast: 4096, applies: hasDisk, lines: [["disk_written_bytes", "WAL"]] },
  { title: "Disk latency", combined: "slowest node", format: format.microseconds, atLeast: 4,
    color: "series-3", applies: hasDisk, lines: [["fsync_p99_us", "fsync p99"]],
    empty: "No fsync in this period" },
  { title: "Disk space", format: format.bytes, atLeast: 4096, color: "series-2", applies: hasDisk,
    lines: [["disk_bytes", "WAL and snapshot"]] },
];

let chosenSpanMs = 60 * MINUTE_MS;

function chartCard(chart, { history, nodes }, axis, isCombined) {
  const noteOf = (k) =>
    (history.partial[k] && isCombined ? `${history.nodes[k]} of ${nodes.length} nodes` : undefined);
  const series = chart.lines.map(([column, label], i) => {
    const isLimit = column === "max_memory_bytes";
    const values = history[column].map((value) => (isLimit && value === 0 ? null : value));

    return {
      label,
      color: i === 0 ? chart.color ?? "series-1" : isLimit ? "series-4" : "series-2",
      filled: i === 0,
      dashed: isLimit,
      value: chart.format(values.at(-1)),
      points: history.time_ms.map((x, k) => ({ x, y: values[k], partial: noteOf(k) }))
        .filter(({ x }) => x >= axis.min),
    };
  });
  const qualifier = isCombined ? chart.combined : chart.single;
  const title = [chart.title, qualifier && h("span.qualifier", ` · ${qualifier}`)];

  return card({ title, name: chart.title, actions: legend(series) }, lineChart({
    label: `${chart.title} over time`,
    series,
    x: axis,
    y: chart,
    empty: (history.time_ms.length > 0 && chart.empty) || "Waiting for the first measurement",
  }));
}

// historySection() draws the charts. isCombined is true if they cover several nodes.
export function historySection(overview, isCombined) {
  const { time_ms: times, partial } = overview.history;
  const endMs = times.at(-1) ?? overview.time_ms;
  const longestMs = Math.max(60 * MINUTE_MS, POINTS_MAX * overview.interval_ms);
  const spans = [...new Set([5 * MINUTE_MS, 15 * MINUTE_MS, 60 * MINUTE_MS, longestMs])];
  // The axis of a node that has just started covers only the time since the start.
  const recordedMs = Math.max(MINUTE_MS, endMs - (times[0] ?? endMs));
  const axis = timeAxis(endMs, Math.min(chosenSpanMs, recordedMs));
  const titleOf = (ms) => format.seconds(ms / 1000).replace(/ 0 \w+$/, "");
  const hasPartial = isCombined && times.some((ms, k) => ms >= axis.min && partial[k]);

  return [
    h(".section-header",
      h("div", h("h2", "History"),
        hasPartial && h("p.muted", "A dotted line lacks the figures of some nodes.")),
      segments("Period", chosenSpanMs, spans.map((ms) => [ms, titleOf(ms)]),
        (ms) => { chosenSpanMs = ms; })),
    h(".charts", CHARTS.filter((chart) => chart.applies?.(overview) ?? true)
      .map((chart) => chartCard(chart, overview, axis, isCombined))),
  ];
}
