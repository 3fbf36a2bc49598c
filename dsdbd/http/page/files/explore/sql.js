/** Builds SQL statements, substitutes the time range into them, and converts rows to chart lines. Has no side effects. */

import {whereFilter} from "./conditions.js";
import {intervalOf, seconds} from "./influxql.js";
import {substituted} from "./tokens.js";

const TIME_TYPE = /^(?:timestamp with(?:out)? time zone|date)$/;
export const NUMBER_TYPE = /^(?:double precision|real|numeric|bigint|integer|smallint|boolean)$/;

export const identifier = (name) => `"${name.replaceAll('"', '""')}"`;
export const literal = (text) => `'${text.replaceAll("'", "''")}'`;
const SYNTAX = {
  identifier, literal,
  quoted: /(?:'[^']*')+|(?:"[^"]*")+/y,
  unquoted: (text) => (/^["']/.test(text) ? text.slice(1, -1).replaceAll(text[0].repeat(2), text[0]) : text),
};

/** Replaces `$timeFilter` with a condition on `time`, and `$interval` with a suitable bucket width. */
export function inRange(text, range) {
  const interval = (span) => `INTERVAL '${seconds(span)} seconds'`;
  const at = (ms) => literal(new Date(ms).toISOString());
  const filter = () => (range.last
    ? `time > now() - ${interval(range.last)}`
    : `time BETWEEN ${at(Math.floor(range.from))} AND ${at(Math.ceil(range.to))}`);
  const width = () => interval(intervalOf(range));
  return substituted(text, SYNTAX, {$timeFilter: filter, $interval: width, $__interval: width});
}

/** Returns the statement that charts a field, with one series for each combination of the `tags`. */
export function fieldQuery(policy, measurement, {fieldKey, fieldType}, tags) {
  const table = [policy, measurement].filter(Boolean).map(identifier).join(".");
  const field = identifier(fieldKey);
  const keys = tags.filter((tag) => tag !== fieldKey && tag !== "__name__").map(identifier);
  const isMean = !["string", "boolean"].includes(fieldType);
  const columns = isMean
    ? ["time_bucket($interval, time) AS time", ...keys, `avg(${field}) AS ${field}`]
    : ["time", ...keys, field];
  return `SELECT ${columns.join(", ")}\nFROM ${table} WHERE $timeFilter${isMean ? " GROUP BY ALL" : ""} ORDER BY 1`;
}

const CHART = /^SELECT (?:time_bucket\(\$interval, time\) AS )?time, ((?:(?:"[^"]*")+, )*)(?:(avg|min|max|sum|count)\(((?:"[^"]*")+)\) AS \3|((?:"[^"]*")+))(\sFROM .*?)(?: GROUP BY ALL)? ORDER BY 1$/s;

/** Implements `aggregateOf` (see languages.js). */
export function aggregateOf(text) {
  const [found, keys, name = "", argument, field = argument, rest] = CHART.exec(text) ?? [];
  return found && {name: name.replace("avg", "mean"), withName: (other) => (other
    ? `SELECT time_bucket($interval, time) AS time, ${keys}${other.replace("mean", "avg")}(${field}) AS ${field}${rest} GROUP BY ALL ORDER BY 1`
    : `SELECT time, ${keys}${field}${rest} ORDER BY 1`)};
}

export const tagFilter = (text, key, measurement) => whereFilter(SYNTAX, text, key, measurement);

/**
 * Returns the chart lines of a `/sql` result: one for each numeric column and each combination of the string columns.
 * The time axis is the timestamp column named `time`, or otherwise the first timestamp or date column.
 */
export function curvesOfRows({columns, rows}) {
  const ofType = (type) => columns.flatMap((column, at) => (type.test(column.type) ? [at] : []));
  const [stamps, numbers, strings] = [TIME_TYPE, NUMBER_TYPE, /^(?:text|character varying)$/].map(ofType);
  if (!stamps.length) return [];
  const time = stamps.find((at) => columns[at].name === "time") ?? stamps[0];
  const groups = new Map();
  for (const row of rows) {
    // JavaScript would read a timestamp without an offset as local time.
    const ms = Date.parse(/T[\d:.]+$/.test(row[time]) ? `${row[time]}Z` : row[time]);
    if (Number.isNaN(ms)) continue;
    const name = strings.filter((at) => row[at] !== null).map((at) => `${columns[at].name}=${row[at]}`).join(" ");
    if (!groups.has(name)) groups.set(name, []);
    groups.get(name).push({ms, row});
  }
  return [...groups.keys()].sort().flatMap((name) => {
    const points = groups.get(name).sort((one, other) => one.ms - other.ms);
    const times = points.map(({ms}) => ms);
    return numbers.map((at) => ({
      name: [name, numbers.length > 1 || !name ? columns[at].name : ""].filter(Boolean).join(" · "),
      times,
      values: points.map(({row}) => (row[at] === null ? null : Number(row[at]))),
    }));
  }).filter(({values}) => values.some((value) => value !== null));
}
