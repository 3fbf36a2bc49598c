/** Builds InfluxQL statements and substitutes the time range into them. Has no side effects. */

import {identifier, literal} from "../quoting.js";
import {clausesOf, whereFilter} from "./conditions.js";
import {splitAt, substituted, textOf, tokensOf} from "./tokens.js";

const UNITS_S = {s: 1, m: 60, h: 3600, d: 86_400, w: 604_800};
const INTERVALS = ["1s", "2s", "5s", "10s", "15s", "30s", "1m", "2m", "5m", "10m", "15m", "30m", "1h", "2h", "3h", "6h",
  "12h", "1d", "2d", "1w", "4w", "13w", "52w"];
const BUCKETS = 300;
export const SYNTAX = {
  identifier, literal,
  quoted: /'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*"|[“”„][^"“”„\n]*["“”„]|[‘’‚][^'‘’‚\n]*['‘’‚]/y,
  regex: /\/(?:\\\/|[^/\n])*\//y,
  unquoted: (text) => (/^["']/.test(text) ? text.slice(1, -1).replace(/\\(.)/g, (_, one) => (one === "n" ? "\n" : one)) : text),
};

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
  const interval = () => intervalOf(range);
  return substituted(text, SYNTAX, {$timeFilter: () => filter, $interval: interval, $__interval: interval});
}

/** Returns whether a query uses `$timeFilter`. */
export function hasRange(text) {
  return /\$timeFilter\b/.test(text);
}

/** Returns whether a query is a single SELECT without INTO, whose result can be charted. */
export function isSelect(text) {
  const [first, second] = splitAt(tokensOf(text, SYNTAX), ";");
  return !second && first?.[0].word === "SELECT" && !first.some(({word}) => word === "INTO");
}

/**
 * Returns whether a query that makes changes needs confirmation. The words also count in strings and comments, so that
 * no difference from the node's parser can hide a statement. Neither can an invisible character within a word.
 */
export function isDestructive(text) {
  return [text, text.replace(/\p{Cf}/gu, "")].some((one) => /(?<!^explain +)\b(?:delete|drop|alter|revoke)\b/i.test(one));
}

/** Returns the statements as `{text, explain}`. `explain` is the statement that previews a delete, or false. */
export function stepsOf(text) {
  return splitAt(tokensOf(text, SYNTAX), ";").map((tokens) => {
    const words = tokens.map(({word}) => word).join(" ");
    const statement = textOf(text, tokens);
    const explain = words.startsWith("DROP MEASUREMENT ") ? `EXPLAIN DROP SERIES FROM ${textOf(text, tokens.slice(2))}`
      : /^(?:DELETE|DROP SERIES) /.test(words) && `EXPLAIN ${statement}`;
    return {text: statement, explain};
  });
}

/** Returns whether a statement sets a limit of a retention policy, and one EXPLAIN can show all that it deletes. */
export function limitsPolicy(text) {
  const words = tokensOf(text, SYNTAX).map(({word}) => (word[0] === '"' ? "" : word)).join(" ");
  const limits = /(?<!SHARD) DURATION (?!INF)| MAX SIZE (?!OFF)/.test(words);
  return words.startsWith("ALTER RETENTION POLICY ") && (limits ? !words.includes(" DOWNSAMPLE ") : words.includes(" DOWNSAMPLE TO "));
}

/** Returns a statement that finds the newest point that a SELECT would read without `$timeFilter`, or null. */
export function newestPoint(text) {
  const clauses = clausesOf(tokensOf(text, SYNTAX), SYNTAX);
  if (!clauses) return null;
  const condition = substituted(textOf(text, clauses.condition), SYNTAX, {$timeFilter: () => "true"}) || "true";
  return `SELECT * FROM ${textOf(text, clauses.source)} WHERE ${condition} ORDER BY time DESC LIMIT 1`;
}

/** Formats a measurement for a FROM clause. An empty `policy` means the default retention policy. */
export function source(policy, measurement) {
  return `${policy ? `${identifier(policy)}.` : ""}${identifier(measurement)}`;
}

/** Returns the statement that charts a field. */
export function fieldQuery(policy, measurement, field) {
  return `SELECT ${identifier(field)} FROM ${source(policy, measurement)} WHERE $timeFilter GROUP BY * SLIMIT 50`;
}

export const tagFilter = (text, key, measurement) => whereFilter(SYNTAX, text, key, measurement);

const NAME = String.raw`(?:\*|"(?:\\.|[^"\\])*")`;
const CHART = new RegExp(String.raw`^SELECT (?:(mean|min|max|sum|count)\((${NAME})\)(?: AS \2)?|(${NAME}))( FROM .*\$timeFilter.* GROUP BY )` +
  String.raw`(?:time\(\$interval\), )?(${NAME}(?:, ${NAME})*)(?: fill\(none\))?( SLIMIT \d+|)$`, "s");

/** Returns the `{policy, measurement, fieldKey}` of a statement that may be from `fieldQuery`, or null. */
export function fieldOf(text) {
  const names = (part) => tokensOf(part, SYNTAX).filter((one) => one.text[0] === '"').map((one) => SYNTAX.unquoted(one.text));
  const [found, , argument, field = argument, middle] = CHART.exec(text) ?? [];
  if (!found) return null;
  const [measurement, policy = ""] = names(middle).reverse();
  return {policy, measurement, fieldKey: names(field)[0]};
}

/** Implements `aggregateOf` (see languages.js). */
export function aggregateOf(text) {
  const [found, name = "", argument, field = argument, middle, tags, end] = CHART.exec(text) ?? [];
  return found && {name, withName: (other) => (other
    ? `SELECT ${other}(${field})${field === "*" ? "" : ` AS ${field}`}${middle}time($interval), ${tags} fill(none)${end}`
    : `SELECT ${field}${middle}${tags}${end}`)};
}
