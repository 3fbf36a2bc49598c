/** Builds InfluxQL statements and substitutes the time range into them. Has no side effects. */

import {identifier, literal} from "../quoting.js";

const UNITS_S = {s: 1, m: 60, h: 3600, d: 86_400, w: 604_800};
const INTERVALS = ["1s", "2s", "5s", "10s", "15s", "30s", "1m", "2m", "5m", "10m", "15m", "30m", "1h", "2h", "3h", "6h",
  "12h", "1d", "2d", "1w", "4w", "13w", "52w"];
const BUCKETS = 300;
const FROM = /\bFROM\s+((?:"(?:[^"\\]|\\.)*"|[^\s,;()"]+)+)/i;

/** Returns a case-insensitive regular expression that matches names containing the given words in order. */
export function containing(words) {
  return `/(?i)${words.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&").replace(/\s+/g, ".*")}/`;
}

/** Parses a duration such as 15m into seconds. Returns null if it is invalid. */
export function seconds(text) {
  const found = /^(\d+)([smhdw])$/.exec(text);
  return found ? Number(found[1]) * UNITS_S[found[2]] : null;
}

/** Returns a round duration that divides a time range into at most 300 intervals. */
export function intervalOf(range) {
  const span = range.last ? seconds(range.last) : (range.to - range.from) / 1000;
  return INTERVALS.find((one) => seconds(one) * BUCKETS >= span) ?? INTERVALS.at(-1);
}

/**
 * Replaces `$timeFilter` with the time range and `$interval` with a suitable bucket width, as Grafana does.
 * `range` is `{last: "1h"}`, or `{from, to}` in milliseconds.
 */
export function inRange(text, range) {
  const filter = range.last
    ? `time > now() - ${range.last}`
    : `time >= ${Math.floor(range.from)}ms AND time <= ${Math.ceil(range.to)}ms`;
  return text.replace(/\$timeFilter\b/g, filter).replace(/\$(?:__)?interval\b/g, intervalOf(range));
}

/** Returns whether a query uses `$timeFilter`. */
export function hasRange(text) {
  return /\$timeFilter\b/.test(text);
}

/** Returns whether a query is a single SELECT without INTO, whose result can be charted. */
export function isSelect(text) {
  return /^\s*select\b/i.test(text) && !/;\s*\S|\binto\b/i.test(text);
}

/** Returns whether the statements may change the schema. */
export function changesNames(text) {
  return /(?:^|;)\s*(?!select|show|explain)\w/i.test(text);
}

/** Returns a statement that finds the newest point in a SELECT's measurement, or null if there is no FROM clause. */
export function newestPoint(text) {
  const read = FROM.exec(text)?.[1];
  return read ? `SELECT * FROM ${read} ORDER BY time DESC LIMIT 1` : null;
}

/** Formats a measurement for a FROM clause. An empty `policy` means the default retention policy. */
export function source(policy, measurement) {
  return `${policy ? `${identifier(policy)}.` : ""}${identifier(measurement)}`;
}

/** Returns the statement that charts a field. */
export function fieldQuery(policy, measurement, field) {
  return `SELECT ${identifier(field)} FROM ${source(policy, measurement)} WHERE $timeFilter GROUP BY * SLIMIT 50`;
}

/** Toggles a tag condition in a query. Returns null if the query has no `$timeFilter` to attach it to. */
export function withTag(text, key, value) {
  const condition = ` AND ${identifier(key)} = ${literal(value)}`;
  if (text.includes(condition)) return text.replace(condition, "");
  return hasRange(text) ? text.replace("$timeFilter", () => `$timeFilter${condition}`) : null;
}
