// This module draws the icons. Each is one stroked path on a grid of 24 by 24 units.
import { h } from "./dom.js";

const circle = (x, y, r) =>
  `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;
const RING = circle(12, 12, 9);

const PATHS = {
  overview: "M4 4h6v8H4zM14 4h6v4h-6zM14 12h6v8h-6zM4 16h6v4H4z",
  history: "M4 12a8 8 0 1 0 2.5-5.8L4 8.5M4 4v4.5h4.5M12 8v4.5l3 1.5",
  cluster: `${circle(12, 5.5, 2.5)}${circle(5, 18, 2.5)}${circle(19, 18, 2.5)}`
    + "M10.7 7.8l-4.4 7.9M13.3 7.8l4.4 7.9M7.5 18h9",
  eviction: "M4 4v16h16M8 15c2-6 5-8 12-8.5",
  keys: `${circle(8, 16, 4)}M11 13l9-9M17 7l3 3M14.2 9.8l2 2`,
  plugins: "M9 3v4M15 3v4M6 7h12v4a6 6 0 0 1-12 0zM12 17v4",
  slowlog: `${circle(12, 13.5, 7.5)}M12 9.5v4l2.5 2M9.5 2.5h5`,
  clients: "M4 5h16v11H4zM9 20h6M12 16v4",
  ok: `${RING}M8 12.3l2.8 2.7l5.2-5.5`,
  note: `${RING}M12 11v5.5M12 7.7v.1`,
  warn: "M12 3.5l9.5 16.5h-19zM12 10v4.5M12 17.2v.1",
  bad: `${RING}M9 9l6 6M15 9l-6 6`,
  lock: "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3",
  empty: "M3 13l3-8h12l3 8v6H3zM3 13h5l1.5 3h5l1.5-3h5",
  search: `${circle(10.5, 10.5, 6.5)}M15.5 15.5l5 5`,
  sun: `${circle(12, 12, 4)}M12 2.5v2M12 19.5v2M2.5 12h2M19.5 12h2`
    + "M5.3 5.3l1.4 1.4M17.3 17.3l1.4 1.4M5.3 18.7l1.4-1.4"
    + "M17.3 6.7l1.4-1.4",
  moon: "M20 14.5A8.5 8.5 0 0 1 9.5 4A8.5 8.5 0 1 0 20 14.5z",
  logout: "M10 4H5v16h5M10 12h10M16 8l4 4l-4 4",
  pause: "M9 6v12M15 6v12",
  play: "M8 5.5v13l10-6.5z",
  move: "M4 8h15M15 4l4 4l-4 4M20 16H5M9 12l-4 4l4 4",
  close: "M6 6l12 12M18 6L6 18",
  advice: "M9.5 21h5M9 17.5c0-3-3-4-3-8.5a6 6 0 0 1 12 0c0 4.5-3 5.5-3 8.5z",
};

export function icon(name) {
  return h("svg.icon", { viewBox: "0 0 24 24", "aria-hidden": "true" },
    h("path", { d: PATHS[name] }));
}
