// This module interprets the status of a cluster, for the cluster page and its diagram.

const TONES = { "this node": "ok", up: "ok", joining: "note", leaving: "note", suspected: "warn" };

export const toneOf = (node) => TONES[node.state] ?? "bad";
export const stateOf = (node) => (node.state === "this node" ? "up" : node.state);
export const isReachable = (node) => node !== undefined && node.state !== "unreachable";

// A node measures the lag only in the groups that it leads, and so its own lag is always zero.
export function knowsLag(status) {
  return status.nodes.some((node) => node.state === "this node" && node.leads > 0);
}

export function sortedNodes(status) {
  return [...status.nodes].sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
}

// roleOf() returns leader, follower, learner or none.
export function roleOf(node, group) {
  if (group.leader === node.name) return "leader";
  if (group.voters.includes(node.name)) return "follower";
  return group.learners.includes(node.name) ? "learner" : "none";
}

// healthOf() returns the tone and the description of a Raft group.
export function healthOf(group, status) {
  const isUp = (name) => isReachable(status.nodes.find((node) => node.name === name));
  const up = group.voters.filter(isUp).length;

  if (!isUp(group.leader) || 2 * up <= group.voters.length) return ["bad", "unavailable"];
  return up < group.voters.length ? ["warn", "degraded"] : ["ok", "healthy"];
}

// movesOf() returns the pairs of nodes between which groups are moving, as {from, to, groups}. The
// plan of such a group ends with the name of the node that its leader works on.
export function movesOf(status) {
  const moves = new Map();

  for (const { group, plan, leader } of status.groups) {
    const from = status.nodes.find((node) => node.name === leader);
    const to = status.nodes.find((node) => plan.endsWith(`: ${node.name}`));

    if (!isReachable(from) || !isReachable(to) || from === to || plan.startsWith("keeps")) continue;
    const key = `${from.id} ${to.id}`;

    if (!moves.has(key)) moves.set(key, { from, to, groups: [] });
    moves.get(key).groups.push(group);
  }
  return [...moves.values()];
}
