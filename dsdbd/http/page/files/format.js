/** Formats numbers, sizes, durations and timestamps for display. */

import {wallClock} from "./zone.js";

const SIZES = ["B", "kB", "MB", "GB", "TB"];
const SHORT = [[1e12, "T"], [1e9, "G"], [1e6, "M"], [1e3, "k"]];
const SPANS = [[31_536_000, "y"], [86_400, "d"], [3600, "h"], [60, "min"], [1, "s"]];

/** Formats a number with at most `digits` significant digits and an SI suffix, such as 12.3k. */
export function shortNumber(value, digits = 3) {
  if (value === null || value === undefined || !Number.isFinite(value)) return "–";
  const size = Math.abs(value);
  for (const [unit, letter] of SHORT) {
    if (size >= unit * 0.9995) return `${trimmed(value / unit, digits)}${letter}`;
  }
  return size !== 0 && size < 1e-3 ? value.toExponential(digits - 1) : trimmed(value, digits);
}

function trimmed(value, digits) {
  return String(Number(value.toPrecision(Math.max(digits, Math.trunc(Math.abs(value)).toString().length))));
}

/** Formats a number in full with thousands separators, such as 1,234,567.8. */
export function wholeNumber(value) {
  return typeof value === "number" ? value.toLocaleString("en-US", {maximumFractionDigits: 6}) : String(value ?? "–");
}

/** Formats a size in decimal units, as the shell does. */
export function bytes(value) {
  if (value === null || value === undefined) return "–";
  let unit = 0;
  while (value >= 1000 && unit < SIZES.length - 1) {
    value /= 1000;
    unit += 1;
  }
  return `${value.toFixed(unit ? 1 : 0)} ${SIZES[unit]}`;
}

/** Formats a duration using its two largest units, such as "3 d 4 h" or "250 ms". */
export function duration(seconds) {
  if (seconds === null || seconds === undefined) return "–";
  if (seconds < 1) return seconds >= 0.001 || seconds === 0 ? `${Math.round(seconds * 1000)} ms` : "<1 ms";
  if (seconds < 10) return `${Number(seconds.toFixed(1))} s`;
  let rest = Math.round(seconds);
  const parts = [];
  for (const [span, unit] of SPANS) {
    if (rest >= span || (parts.length && span === 1 && rest)) {
      parts.push(`${Math.floor(rest / span)} ${unit}`);
      rest %= span;
    } else if (parts.length) break;
    if (parts.length === 2) break;
  }
  return parts.join(" ");
}

/** Formats a timestamp in the selected time zone, such as 2026-12-24 13:05:07.250. Zero milliseconds are omitted. */
export function timeText(ms) {
  const date = wallClock(ms);
  return Number.isNaN(date.getTime()) ? String(ms) : date.toISOString().replace("T", " ").replace(/(?:\.000)?Z/, "");
}

/** Formats a count with a singular or plural noun, such as "1 node" or "3 nodes". */
export function counted(count, noun, plural = `${noun}s`) {
  return `${wholeNumber(count)} ${count === 1 ? noun : plural}`;
}
