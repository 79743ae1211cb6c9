// This module draws the cluster page: the nodes, the Raft groups and the changes in progress.
import { clusterDiagram } from "./cluster_diagram.js";
import { healthOf, isReachable, knowsLag, roleOf, sortedNodes, stateOf, toneOf }
  from "./cluster_model.js";
import { banner, card, loadedPage, state, statusBadge, tiles } from "./components.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { icon } from "./icons.js";
import { session, use } from "./store.js";
import { numberColumn, table, textColumn } from "./table.js";

const NODE_COLUMNS_MAX = 9;

const isCache = (status) => status.mode === "cache";

function raftFigures(status) {
  const lag = knowsLag(status) ? Math.max(...status.nodes.map((node) => node.lag)) : null;

  return [
    { label: "Largest lag", figure: format.count(lag),
      detail: lag === null ? "Only a leader measures it" : "Raft log entries" },
    { label: "Elections", figure: format.count(status.elections),
      detail: format.plural(status.transfers, "leader transfer") }];
}

function cacheFigures(status) {
  return [
    { label: "Mode", figure: "Cache", detail: "One copy of each key, in memory" },
    { label: "Forwarded", figure: format.count(status.forwards),
      detail: "Commands for other owners" }];
}

function figures(status) {
  const down = status.nodes.filter((node) => !isReachable(node)).length;
  const countOf = (tone) =>
    status.groups.filter((group) => healthOf(group, status)[0] === tone).length;
  const [bad, degraded] = [countOf("bad"), countOf("warn")];

  return tiles(
    { label: "Nodes", figure: `${status.nodes.length - down} of ${status.nodes.length}`,
      tone: down > 0 && "bad", detail: down > 0 ? `${down} unreachable` : "All are reachable" },
    { label: "Groups available",
      figure: `${status.groups.length - bad} of ${status.groups.length}`,
      tone: bad > 0 ? "bad" : degraded > 0 && "warn",
      detail: bad > 0 ? `${bad} unavailable` : degraded > 0 ? `${degraded} degraded`
        : "All are healthy" },
    ...(isCache(status) ? cacheFigures(status) : raftFigures(status)));
}

function roleMark(role, isDown) {
  if (role === "none") return null;
  const label = isDown ? `${role}, unreachable` : role;

  return h("span.role",
    { class: `${role} ${isDown ? "down" : ""}`, role: "img", title: label, "aria-label": label });
}

function diagramCard(status) {
  const entry = (role, isDown, text) =>
    h("li", h("span.role", { class: `${role} ${isDown ? "down" : ""}` }), text);
  const roles = isCache(status)
    ? [entry("leader", false, "Owner"), entry("follower", false, "Waiting for the lease")]
    : [entry("leader", false, "Leader"), entry("follower", false, "Follower"),
      entry("learner", false, "Learner or read replica")];

  return card({ title: "Topology", name: "topology",
    subtitle: `Each ring has one segment for each ${isCache(status) ? "" : "Raft "}group.` },
  clusterDiagram(status),
  h("footer", h("ul.legend", roles, entry("follower", true, "Unreachable"))));
}

// placeColumns() returns the columns for roles, zones and machines that the cluster uses.
function placeColumns({ nodes }) {
  const hasReaders = nodes.some((node) => node.role === "reader");
  const roleCell = (node) => (node.role === "reader" ? "Read replica" : "Voter");

  return [hasReaders && { title: "Role", cell: roleCell },
    nodes.some((node) => node.zone) && textColumn("Zone", "zone"),
    nodes.some((node) => node.machine) && textColumn("Machine", "machine")].filter(Boolean);
}

function nodesCard(status) {
  const nameCell = (node) =>
    [h("strong", node.name), h("p.muted", node.host, node.host && `:${node.port}`)];
  const raftColumns = [
    numberColumn("Leads", "leads", format.integer),
    { title: "Member of", class: "number optional",
      cell: (node) => status.groups.filter((group) => roleOf(node, group) !== "none").length },
    { ...numberColumn("Lag", "lag"), cell: (node) =>
      format.count(knowsLag(status) && node.state !== "this node" ? node.lag : null) }];

  return card({ title: "Nodes", name: "nodes",
    subtitle: isCache(status) ? "A node that fails loses the keys of its groups."
      : "The lag is measured in the groups that this node leads." },
  table({ label: "Nodes", rows: sortedNodes(status), key: (node) => node.id },
    { ...textColumn("Node", "name", "wrap"), cell: nameCell },
    { title: "State", cell: (node) => statusBadge(toneOf(node), stateOf(node)) },
    ...placeColumns(status),
    ...(isCache(status) ? [numberColumn("Groups", "leads", format.integer)] : raftColumns)));
}

function progressCard(status) {
  const plans = new Set(status.groups.map((group) => group.plan).filter(Boolean));
  const lines = status.progress.split("\n").filter(Boolean).map(format.capitalized);

  for (const plan of plans) {
    const groups = status.groups.filter((group) => group.plan === plan);
    const more = groups.length > 1 ? ` (and ${groups.length - 1} more)` : "";

    lines.push(`Group ${groups[0].group}${more} ${plan}`);
  }
  return card({ title: "Changes in progress", name: "progress" }, h("ul.findings",
    lines.map((line) => h("li.warn", h("span.toned", icon("move")), h("p", line))),
    lines.length === 0 && h("li.ok", h("span.toned", icon("ok")),
      h("p", "No node is joining or leaving, and no group is moving."))));
}

function ownersCard(status) {
  return card({ title: "Groups", name: "groups" },
    table({ label: "Groups", rows: status.groups, isLimited: true },
      { title: "Group", cell: (group) => group.group },
      { title: "State", cell: (group) => statusBadge(...healthOf(group, status)) },
      { title: "Slots", class: "optional",
        cell: (group) => `${group.first_slot}–${group.last_slot}` },
      textColumn("Owner", "leader"),
      numberColumn("Generation", "term", format.integer, "optional")));
}

function groupsCard(status) {
  const nodes = sortedNodes(status);
  const isMembership = (group) => status.registry.includes(group);
  const memberColumns = nodes.length > NODE_COLUMNS_MAX
    ? [textColumn("Leader", "leader"),
      { title: "Voters", class: "wrap", cell: (group) => group.voters.join(", ") }]
    : nodes.map((node) => ({ title: node.name, class: "center",
      cell: (group) => roleMark(roleOf(node, group), !isReachable(node)) }));

  return card({ title: "Raft groups", name: "groups" },
    table({ label: "Raft groups", rows: [...status.groups, ...status.registry], isLimited: true },
      { title: "Group", cell: (group) => (isMembership(group) ? "Membership" : group.group) },
      { title: "State", cell: (group) => statusBadge(...healthOf(group, status)) },
      { title: "Slots", class: "optional", cell: (group) =>
        (isMembership(group) ? format.MISSING : `${group.first_slot}–${group.last_slot}`) },
      memberColumns,
      numberColumn("Term", "term", format.integer, "optional"),
      numberColumn("Commit index", "commit", format.integer, "optional")));
}

function clusterView(status) {
  const problem = !status.formed ? "The cluster has not formed yet"
    : !status.quorum && "This node has no quorum";

  return [
    problem && banner({ tone: status.formed ? "bad" : "warn", title: problem },
      status.why && format.sentence(status.why)),
    figures(status),
    h(".columns", diagramCard(status), h(".stack.grow", nodesCard(status), progressCard(status))),
    isCache(status) ? ownersCard(status) : groupsCard(status),
  ];
}

export default {
  title: "Cluster",
  subtitle: ({ node, cluster }) =>
    (cluster ? `This is the cluster as ${node} sees it.` : `${node} is a standalone node.`),
  view() {
    if (session().cluster) return loadedPage(use("cluster", 2000, "cluster"), clusterView);
    return h(".card", state({ symbol: "cluster", title: "This node is not part of a cluster" },
      "Three or more nodes with ", h("code", "cluster.enabled = true"),
      " replicate their data and fail over automatically. ",
      "This page then shows their Raft groups, leaders and lag."));
  },
};
