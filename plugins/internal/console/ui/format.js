// This module formats numbers for display. Every function returns a dash for a missing value.

export const MISSING = "–";

const orMissing = (format) => (value, ...rest) =>
  (Number.isFinite(value) ? format(value, ...rest) : MISSING);

// This keeps three significant digits, and drops trailing zeros after the point.
const rounded = (value) => String(Math.abs(value) >= 100 ? Math.round(value)
  : Number(value.toFixed(Math.abs(value) >= 10 ? 1 : 2)));

function scaled(value, step, units) {
  let i = 0;

  for (; Math.abs(value) >= step - 0.5 && i < units.length - 1; i++) value /= step;
  return rounded(value) + units[i];
}

export const integer = orMissing((value) => Math.round(value).toLocaleString("en-US"));
export const count = orMissing((value) => scaled(value, 1000, ["", "k", "M", "G", "T"]));
export const rate = orMissing((value) => `${count(value)}/s`);
export const percent = orMissing((ratio, digits = 1) => `${(100 * ratio).toFixed(digits)}%`);
export const bytes = orMissing((value) =>
  scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB"]));
export const microseconds = orMissing((value) => scaled(value, 1000, [" µs", " ms", " s"]));

// points() formats the difference between two ratios in percentage points.
export const points = orMissing((difference) => {
  const text = Math.abs(100 * difference).toFixed(1);

  return `${text === "0.0" ? "" : difference > 0 ? "+" : "−"}${text} pt`;
});

export const seconds = orMissing((value) => {
  const s = Math.floor(value), min = Math.floor(s / 60), hours = Math.floor(min / 60);

  if (s < 60) return `${s} s`;
  if (min < 60) return `${min} min ${s % 60} s`;
  return hours < 24 ? `${hours} h ${min % 60} min` : `${Math.floor(hours / 24)} d ${hours % 24} h`;
});

// age() is like seconds(), with only the largest unit.
export const age = orMissing((value) => seconds(value).split(" ", 2).join(" "));

export const clock = orMissing((unixMs, withSeconds = true) =>
  new Date(unixMs).toTimeString().slice(0, withSeconds ? 8 : 5));

// dateTime() omits the date of today.
export const dateTime = orMissing((unixMs) => {
  const date = new Date(unixMs);

  if (date.toDateString() === new Date().toDateString()) return clock(unixMs);
  return `${date.toLocaleDateString("en-US", { month: "short", day: "numeric" })} ${clock(unixMs)}`;
});

export const plural = (n, noun, nouns = `${noun}s`) => `${integer(n)} ${n === 1 ? noun : nouns}`;
export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);
export const sentence = (text) => capitalized(text) + (/(^|[.!?])$/.test(text) ? "" : ".");
