// This module draws line charts with Chart.js. It uses only options that versions 3 and 4 share.
import { h } from "./dom.js";
import * as format from "./format.js";

const TIME_STEPS_S = [20, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600];

const charts = new WeakMap(); // This maps a canvas to its chart and the chart's signature.

const themeValue = (name) =>
  getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

// niceStep() returns a round distance between the ticks of an axis that covers `range`. Bytes are
// round in powers of two.
function niceStep(range, isBinary) {
  const least = range / 4;

  if (isBinary) return 2 ** Math.ceil(Math.log2(least));
  const power = 10 ** Math.floor(Math.log10(least));

  return power * [1, 2, 2.5, 5, 10].find((factor) => power * factor >= least * (1 - 1e-9));
}

function valueAxis({ series, y }) {
  const values = series.flatMap((line) => line.points.map((point) => point.y ?? 0));
  const highest = Math.max(y.atLeast ?? 1, ...values);
  const step = niceStep(highest, y.isBinary || y.format === format.bytes);
  const max = Math.ceil(highest / step - 1e-9) * step;

  return {
    min: 0,
    max,
    grid: { color: themeValue("line"), drawBorder: false, drawTicks: false },
    border: { display: false },
    ticks: { stepSize: step, padding: 8, callback: (value) => (y.tick ?? y.format)(value) },
    afterFit: (axis) => { axis.width = 62; }, // The plots of neighboring charts then line up.
  };
}

function positionAxis({ x }) {
  return {
    type: "linear",
    min: x.min,
    max: x.max,
    grid: { display: false, drawBorder: false },
    border: { display: false },
    ticks: { maxRotation: 0, autoSkipPadding: 12, callback: (value) => x.tick(value) },
    afterBuildTicks: (axis) => { axis.ticks = x.ticks.map((value) => ({ value })); },
  };
}

function dataset(line) {
  const color = themeValue(line.color);
  const isAlone = (i) => [i - 1, i + 1].every((k) => (line.points[k]?.y ?? null) === null);
  const isPartial = (segment) => line.points[segment.p1DataIndex]?.partial;

  return {
    label: line.label,
    data: line.points,
    borderColor: color,
    borderWidth: line.dashed ? 1.25 : 1.75,
    borderDash: line.dashed ? [4, 4] : [],
    backgroundColor: `${color}1c`,
    fill: line.filled ? "origin" : false,
    segment: {
      borderDash: (at) => (isPartial(at) ? [1.5, 3] : undefined),
      backgroundColor: (at) => (isPartial(at) ? `${color}0a` : undefined),
    },
    clip: 8,
    cubicInterpolationMode: "monotone",
    pointBackgroundColor: color,
    pointRadius: line.points.map((point, i) => point.radius ?? (isAlone(i) ? 2 : 0)),
    pointHoverRadius: 4,
  };
}

function options(spec) {
  return {
    animation: false,
    maintainAspectRatio: false,
    layout: { padding: { top: 4, right: 8 } },
    interaction: { mode: "nearest", axis: "x", intersect: false },
    scales: { x: positionAxis(spec), y: valueAxis(spec) },
    plugins: {
      legend: { display: false },
      tooltip: {
        backgroundColor: "#14172b",
        borderColor: themeValue("line-strong"),
        borderWidth: 1,
        padding: 10,
        boxPadding: 4,
        usePointStyle: true,
        callbacks: {
          title: ([item]) =>
            [spec.x.format(item?.parsed.x), item?.raw.partial].filter(Boolean).join(", "),
          label: (item) => `${item.dataset.label}: ${spec.y.format(item.parsed.y)}`,
        },
      },
    },
  };
}

function draw(canvas, spec) {
  const signature = JSON.stringify([spec, document.documentElement.dataset.theme]);
  const old = charts.get(canvas);

  if (old?.signature === signature) return;
  Chart.defaults.color = themeValue("muted");
  Chart.defaults.font.family = themeValue("sans");
  Chart.defaults.font.size = 11;
  const config = { data: { datasets: spec.series.map(dataset) }, options: options(spec) };
  const chart = old?.chart ?? new Chart(canvas, { type: "line", ...config });

  if (old) Object.assign(chart, config).update();
  charts.set(canvas, { chart, signature });
}

// lineChart() describes a chart. The members of `spec` are:
//   label   the text for screen readers;
//   series  the lines, each with label, color, points, filled and dashed. A point has x, y, and
//           optionally radius and partial, a text that makes the line to the point dotted;
//   x       min, max, ticks (their positions), tick and format (functions that return text);
//   y       format, tick, isBinary, and atLeast, the lowest upper end of the axis;
//   empty   the text to show if no point has a value.
export function lineChart(spec) {
  const hasValues = spec.series.some((line) => line.points.some((point) => point.y !== null));

  if (typeof Chart === "undefined") {
    return h(".chart", h("p", "This build of LoomCache does not include Chart.js."));
  }
  return h(".chart", { class: spec.tall && "tall" },
    h("canvas", {
      role: "img",
      "aria-label": spec.label,
      rendered: (canvas) => draw(canvas, spec),
      removed: (canvas) => charts.get(canvas)?.chart.destroy(),
    }),
    !hasValues && h("p", h("span", spec.empty)));
}

// timeAxis() returns the `x` of a chart that ends at endMs, with ticks at round times.
export function timeAxis(endMs, spanMs) {
  const stepMs = 1000 * (TIME_STEPS_S.find((s) => spanMs <= 4000 * s) ?? 86400);
  const min = endMs - spanMs, ticks = [];

  for (let at = Math.ceil(min / stepMs) * stepMs; at <= endMs; at += stepMs) ticks.push(at);
  return {
    min, max: endMs, ticks, format: format.clock, tick: (at) => format.clock(at, stepMs < 60000),
  };
}

// legend() lists lines, each with its label, its color and an optional value.
export function legend(series) {
  return h("ul.legend", series.map((line) => h("li",
    h("span.swatch", { class: line.color }), line.label, line.value && h("strong", line.value))));
}
