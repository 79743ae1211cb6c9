// This module draws the eviction page: the advisor's estimates, and the buttons that swap the
// policy.
import * as api from "./api.js";
import { legend, lineChart } from "./charts.js";
import { badge, banner, card, loaded, meter, metered, state, tiles } from "./components.js";
import { confirmChange } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { session, use } from "./store.js";
import { table, textColumn } from "./table.js";

const STATE_TITLES = {
  collecting: "The advisor needs more traffic",
  provisional: "The estimates are provisional",
  no_limit: "This node has no memory limit",
  disabled: "The advisor is disabled",
};
const POLICY_NOTES = {
  none: "The node will evict nothing, and will refuse writes when its memory is full.",
};

function limitText({ max_memory: bytes, max_items: items }) {
  if (items > 0) return `${format.count(items)} keys`;
  return bytes > 0 ? format.bytes(bytes) : "None";
}

const isProvisional = (report) => report?.state === "provisional";
const marked = (report, title) => (isProvisional(report) ? `${title} (provisional)` : title);

const estimateOf = (report, name) =>
  report?.policies.find((policy) => policy.name === name)?.miss_ratio;

// A swap keeps the prefix "volatile-", because keys without a TTL would otherwise be evicted.
const prefixOf = (current) => (current.startsWith("volatile-") ? "volatile-" : "");
const withoutPrefix = (current) => current.slice(prefixOf(current).length);

function confirmSwap(policy, current, report) {
  const { node, cluster } = session();
  const subject = cluster ? "Every node of the cluster" : node;
  const name = policy === "none" ? policy : prefixOf(current) + policy;
  const [before, after] = [estimateOf(report, report?.policy), estimateOf(report, policy)];

  confirmChange({
    title: `Swap the eviction policy to ${name}?`,
    button: "Swap the policy",
    isDangerous: name === "none",
    body: [
      h("p", `${subject} will use `, h("code", name),
        name !== current && [" instead of ", h("code", current)],
        `. The swap keeps all keys${cluster ? "" : ", and lasts until the node restarts"}. `,
        POLICY_NOTES[policy]),
      before !== undefined && after !== undefined && name !== current
        && h("p", "The estimated miss ratio changes ",
          `from ${format.percent(before)} to `, h("strong", format.percent(after)), ".",
          isProvisional(report) && " These figures are provisional."),
    ],
    run: async () => {
      await api.post("policy", { name });
      return `${subject} now uses the eviction policy ${name}.`;
    },
  });
}

function advice(report, current) {
  const { action, policy, command } = report.recommendation ?? {};
  const canSwap = action === "policy" && session().can.swap_policy && current
    && policy !== withoutPrefix(current);

  return banner({
    tone: action === "keep" ? "ok" : "note",
    symbol: action === "keep" ? "ok" : action ? "advice" : "note",
    title: STATE_TITLES[report.state] ?? "Recommendation",
    action: canSwap && h("button.button.primary",
      { type: "button", onclick: () => confirmSwap(policy, current, report) }, `Swap to ${policy}`),
  }, report.message, action === "memory"
    && [" To apply this, run ", h("code", command), session().cluster ? " on every node." : "."]);
}

function figures(report) {
  const best = report.policies[0];

  return tiles(
    { label: "Policy", figure: report.policy,
      detail: report.only_expiring ? "For keys with a TTL" : "For all keys" },
    { label: "Measured miss ratio", figure: format.percent(report.miss_ratio),
      detail: `${format.count(report.reads)} reads` },
    { label: marked(report, "Best estimate"), figure: format.percent(best?.miss_ratio),
      detail: best ? `With ${best.name}` : "No estimate yet" },
    { label: "Limit", figure: limitText(report),
      detail: `${format.count(report.sampled_reads)} reads sampled` });
}

function policiesTable({ current, policies }, report) {
  const simulated = report?.policies.map((policy) => policy.name) ?? [];
  const rows = [...new Set([...simulated, ...policies])];
  const worst = Math.max(...simulated.map((name) => estimateOf(report, name)));
  const isSet = (name) => name === withoutPrefix(current);
  const isBest = (name) => name === simulated[0] && !isProvisional(report);
  const colorOf = (name) =>
    (isSet(name) ? "series-1" : isBest(name) ? "series-2" : "series-other");
  const swapButton = (name) => session().can.swap_policy && policies.includes(name)
    && !isSet(name)
    && h("button.button.small", {
      type: "button", "data-policy": name,
      "aria-label": `Swap to ${name}`,
      onclick: () => confirmSwap(name, current, report),
    }, "Swap");

  return table({ label: "Policies", rows, key: String, isSelected: isSet },
    { title: "Policy", cell: (name) => h(".row", h("strong", name),
      isSet(name) && badge("note", "in use"), isBest(name) && badge("ok", "best")) },
    simulated.length > 0 && [
      { title: marked(report, "Estimated miss ratio"), class: "bar",
        cell: (name) => (simulated.includes(name)
          ? metered(format.percent(estimateOf(report, name)), estimateOf(report, name) / worst,
            colorOf(name))
          : h("span.muted", "Not simulated")) },
      { title: "Change", class: "number optional", cell: (name) => name !== report.policy
        && format.points(estimateOf(report, name) - estimateOf(report, report.policy)) },
    ],
    { title: "Action", isTitleHidden: true, class: "number action", cell: swapButton });
}

function curveView(report) {
  if (report.curve.length === 0) {
    return state({
      symbol: "eviction",
      title: "There is no curve yet",
      action: report.state === "collecting" && h(".progress",
        meter(report.progress), `${format.percent(report.progress, 0)} collected`),
    }, "The curve shows how the miss ratio would change with more or less memory.");
  }
  const position = (point) => Math.log2(point.scale);
  const limitAt = (x) => limitText(report.curve.find((point) => position(point) === x) ?? {});
  const positions = report.curve.map(position);
  const best = report.policies[0];
  const series = [
    { label: report.policy, color: "series-1", filled: true, points: report.curve.map((point) =>
      ({ x: position(point), y: point.miss_ratio, radius: point.scale === 1 ? 5 : 3 })) },
    best && best.name !== report.policy
      && { label: best.name, color: "series-2", points: [{ x: 0, y: best.miss_ratio, radius: 5 }] },
  ].filter(Boolean);

  return [
    h(".padded", legend(series)),
    lineChart({
      label: `Estimated miss ratio of ${report.policy} by memory limit`,
      tall: true,
      series,
      x: { min: positions[0], max: positions.at(-1), ticks: positions, tick: limitAt,
        format: limitAt },
      y: { format: format.percent, tick: (ratio) => format.percent(ratio, 0), atLeast: 0.04 },
    }),
    table({ label: "Miss ratio by memory", rows: report.curve, isSelected: (p) => p.scale === 1 },
      { title: "Limit", cell: limitText },
      { title: "Size", cell: ({ scale }) => (scale === 1 ? "Current" : `${scale} ×`) },
      { title: "Miss ratio", class: "number", cell: (point) => format.percent(point.miss_ratio) },
      { title: "Change", class: "number", cell: (point) => point.scale !== 1
        && format.points(point.miss_ratio - estimateOf(report, report.policy)) }),
  ];
}

function nodesCard({ nodes }) {
  if (nodes.length < 2) return null;
  return card({ title: "Policy of each node", name: "nodes" },
    table({ label: "Policy of each node", rows: nodes },
      { title: "Node", cell: (node) => node.name || session().node },
      textColumn("Policy", "policy"),
      textColumn("Advisor", "state")));
}

export default {
  title: "Eviction",
  subtitle: () => "The advisor simulates each policy on a sample of the live traffic.",
  view() {
    const advisor = use("advisor", 5000, "advisor");
    const policies = use("policies", 5000, "policies");
    const report = advisor.data;

    return [
      report && [advice(report, policies.data?.current), figures(report)],
      h(".columns.top", { key: "columns" },
        h(".stack",
          card({ title: marked(report, "Miss ratio by memory"), name: "curve" },
            loaded(advisor, curveView)),
          report && nodesCard(report)),
        card({ title: "Policies", name: "policies" },
          policies.error && report ? policiesTable({ current: report.policy, policies: [] }, report)
            : loaded(policies, (data) => policiesTable(data, report)))),
    ];
  },
};
