// This module draws the cluster as a circle of nodes. The ring around a node has one segment for
// each Raft group, in the color of the node's role in that group.
import { isReachable, knowsLag, movesOf, roleOf, sortedNodes, stateOf, toneOf }
  from "./cluster_model.js";
import { h } from "./dom.js";
import * as format from "./format.js";

const RING_RADIUS = 41;
const NODE_RADIUS = 52; // Lines end at this distance from the center of a node.
const NAME_CHARACTERS = 18;

const polar = (radius, angle) => ({ x: radius * Math.sin(angle), y: -radius * Math.cos(angle) });
const xy = ({ x, y }) => `${x.toFixed(1)} ${y.toFixed(1)}`;

function toward(from, to, distance) {
  const share = distance / Math.hypot(to.x - from.x, to.y - from.y);

  return { x: from.x + (to.x - from.x) * share, y: from.y + (to.y - from.y) * share };
}

// layOut() maps each node to its center.
function layOut(nodes) {
  const radius = nodes.length === 1 ? 0 : Math.max(128, 30 * nodes.length);
  const start = nodes.length % 2 === 0 ? -Math.PI / nodes.length : 0;

  return new Map(nodes.map((node, i) => {
    const { x, y } = polar(radius, start + (2 * Math.PI * i) / nodes.length);

    return [node, { x: 1.2 * x, y: 0.92 * y }];
  }));
}

function ring(node, groups) {
  const share = (2 * Math.PI) / groups.length;
  const gap = groups.length === 1 ? 0.001 : Math.min(0.04, share / 6);

  return groups.map((group, i) => h("path.segment", {
    class: roleOf(node, group),
    d: `M${xy(polar(RING_RADIUS, i * share + gap))}A${RING_RADIUS} ${RING_RADIUS} 0 `
      + `${share - 2 * gap > Math.PI ? 1 : 0} 1 `
      + xy(polar(RING_RADIUS, (i + 1) * share - Math.max(gap, 0.003))),
  }, h("title", `Group ${group.group}: ${roleOf(node, group).replace("none", "not a member")}`)));
}

function nodeView(node, center, groups, hasLag) {
  const detail = node.state === "this node" ? " · this node"
    : hasLag && ` · lag ${format.count(node.lag)}`;
  const labelY = center.y < -1 ? -76 : 68; // The label is on the side without lines.
  const name = node.name.length > NAME_CHARACTERS
    ? `${node.name.slice(0, 9)}…${node.name.slice(-8)}` : node.name;

  return h("g.node", {
    key: node.id,
    class: `${toneOf(node)} ${isReachable(node) ? "" : "down"}`,
    transform: `translate(${xy(center)})`,
    "data-node": node.name,
  },
  h("title", `${node.name}: ${node.state}`),
  ring(node, groups),
  h("circle.core", { r: 32 }),
  isReachable(node)
    ? [h("text.count", { y: 3 }, node.leads), h("text.caption", { y: 17 }, "led")]
    : h("path.cross", { d: "M-9 -9L9 9M9 -9L-9 9" }),
  h("text.name", { y: labelY }, name),
  h("text.status", { y: labelY + 17 }, stateOf(node), h("tspan", detail)));
}

function pill(at, text) {
  const width = 16 + 6.2 * text.length;

  return h("g.pill.warn", { transform: `translate(${xy(at)})` },
    h("rect", { x: -width / 2, y: -10, width, height: 20, rx: 10 }), h("text", { y: 4 }, text));
}

// Two nodes are connected if they share a group.
function connections(nodes, centers, groups) {
  const shareGroup = (a, b) =>
    groups.some((group) => roleOf(a, group) !== "none" && roleOf(b, group) !== "none");

  return nodes.flatMap((a, i) => nodes.slice(i + 1).map((b) => {
    const [from, to] = [centers.get(a), centers.get(b)];

    return shareGroup(a, b) && h("path.line", {
      class: !(isReachable(a) && isReachable(b)) && "broken",
      d: `M${xy(toward(from, to, NODE_RADIUS))}L${xy(toward(to, from, NODE_RADIUS))}`,
    });
  }));
}

// A move is an arrow that bends to its right, so that opposite moves do not overlap.
function moveView(move, centers) {
  const [from, to] = [centers.get(move.from), centers.get(move.to)];
  const bend = { x: (from.x + to.x) / 2 - (to.y - from.y) * 0.3,
    y: (from.y + to.y) / 2 + (to.x - from.x) * 0.3 };
  const [start, end] = [toward(from, bend, NODE_RADIUS), toward(to, bend, NODE_RADIUS + 2)];
  const degrees = (Math.atan2(end.y - bend.y, end.x - bend.x) * 180) / Math.PI;
  const middle = { x: (start.x + 2 * bend.x + end.x) / 4, y: (start.y + 2 * bend.y + end.y) / 4 };

  return h("g.move",
    h("path.flow", { d: `M${xy(start)}Q${xy(bend)} ${xy(end)}` }),
    h("path.head", { d: "M2 0L-9 -5V5z", transform: `translate(${xy(end)}) rotate(${degrees})` }),
    pill(middle, move.groups.length === 1 ? `group ${move.groups[0]}`
      : `${move.groups.length} groups`));
}

export function clusterDiagram(status) {
  const nodes = sortedNodes(status);
  const centers = layOut(nodes);
  const ys = [...centers.values()].map(({ y }) => y);
  const right = Math.max(130, ...[...centers.values()].map(({ x }) => x)) + 74;
  const [top, bottom] = [Math.min(0, ...ys) - 94, Math.max(0, ...ys) + 94];

  return h("svg.diagram", {
    viewBox: `${-right} ${top} ${2 * right} ${bottom - top}`,
    role: "img",
    "aria-label": nodes.map((node) => `${node.name}: ${stateOf(node)}`).join(", "),
  },
  h("g", connections(nodes, centers, status.groups)),
  h("g", movesOf(status).map((move) => moveView(move, centers))),
  nodes.map((node) => nodeView(node, centers.get(node), status.groups, knowsLag(status))));
}
