/** Computes the completions for the cursor position in a query. Has no side effects. */

import {identifier, literal} from "../quoting.js";

const STATEMENTS = ["SELECT", "SHOW DATABASES", "SHOW MEASUREMENTS", "SHOW FIELD KEYS", "SHOW TAG KEYS",
  "SHOW TAG VALUES WITH KEY =", "SHOW SERIES", "SHOW RETENTION POLICIES", "SHOW CONTINUOUS QUERIES", "SHOW SHARDS",
  "SHOW SERVERS", "SHOW QUERIES", "SHOW USERS", "SHOW STATS", "CREATE DATABASE", "CREATE RETENTION POLICY", "CREATE USER",
  "EXPLAIN ANALYZE", "EXPLAIN DELETE FROM", "DELETE FROM", "DROP MEASUREMENT"];
const CLAUSES = ["FROM", "WHERE", "GROUP BY", "ORDER BY time DESC", "LIMIT", "OFFSET", "SLIMIT", "AND", "OR", "AS", "ON",
  "fill(none)", "fill(previous)", "fill(linear)", "tz('UTC')", "time($interval)", "$timeFilter"];
export const FUNCTIONS = ["count", "distinct", "integral", "mean", "median", "mode", "spread", "stddev", "sum", "bottom",
  "first", "last", "max", "min", "percentile", "sample", "top", "abs", "ceil", "floor", "round", "ln", "log10", "log2", "sqrt",
  "pow", "cumulative_sum", "derivative", "difference", "elapsed", "moving_average", "non_negative_derivative",
  "non_negative_difference", "holt_winters", "exponential_moving_average"];
/** Keywords, which must be double-quoted to be used as identifiers. */
export const KEYWORDS = new Set((
  "all alter analyze and any as asc begin by cardinality continuous create database databases default delete desc " +
  "destinations diagnostics distinct drop duration end every exact explain false field for from grant grants group " +
  "groups in inf insert into key keys kill limit measurement measurements name offset on or order password policies " +
  "policy privileges queries query read replication resample retention revoke select series set shard shards show " +
  "slimit soffset stats subscription subscriptions tag to true user users values where with write"
).split(" "));
export const MOST_OFFERED = 12;
const INFLUXQL = {statements: STATEMENTS, clauses: CLAUSES, functions: FUNCTIONS, identifier, literal};

const WORD = /(?:"(?:\\.|[^"\\])*|'(?:\\.|[^'\\])*|[^\s,()=<>!;"']*)$/;
const SOURCE = /\bFROM\s+(?:(?:"(?:\\.|[^"\\])*"|\w+)?\.){0,2}(?:"((?:\\.|[^"\\])*)"|([^\s,;()".]+))/i;

/** Returns the word before the cursor and the kind of token expected there, as `{word, kind, measurement, tag}`. */
export function wordAt(text, cursor) {
  const before = text.slice(0, cursor);
  const start = before.lastIndexOf(";") + 1;
  const statement = before.slice(start);
  const word = WORD.exec(statement)[0];
  const left = statement.slice(0, statement.length - word.length);
  const source = SOURCE.exec(text.slice(start));
  const measurement = source ? (source[1] ?? source[2]).replace(/\\(.)/g, "$1") : "";
  return {word, measurement, ...kindOf(left, word)};
}

function kindOf(left, word) {
  if (!left.trim()) return {kind: "statement"};
  if (/\b(?:from|measurement)\s+(?:(?:"[^"]*"|\w+)?\.){0,2}$/i.test(left)) return {kind: "measurement"};
  if (/\b(?:on|database)\s+$/i.test(left)) return {kind: "database"};
  const compared = /(?:"((?:\\.|[^"\\])*)"|(\w+))\s*(?:=|!=|<>)\s*$/.exec(left);
  if (compared) return {kind: "value", tag: (compared[1] ?? compared[2]).replace(/\\(.)/g, "$1")};
  if (word.startsWith("'")) return {kind: "none"};
  return {kind: /\bgroup\s+by\b[^;]*$/i.test(left) ? "tag" : "name"};
}

/**
 * Returns the completions for a word, most useful first. `names` are the matching names from the schema, and `dialect`
 * has the words and quoting functions of InfluxQL or SQL.
 */
export function candidates({word, kind}, names, dialect = INFLUXQL) {
  const typed = word.replace(/^["']/, "").toLowerCase();
  const like = (text) => text.toLowerCase().includes(typed) && text !== word;
  const isPlain = (name) => /^[A-Za-z_]\w*$/.test(name) && !word.startsWith('"') && !KEYWORDS.has(name.toLowerCase());
  const written = (name) => (kind === "value" ? dialect.literal(name) : isPlain(name) ? name : dialect.identifier(name));
  const stored = names.filter(like).map((name) => ({text: written(name), label: name}));
  if (kind === "statement") return begins(dialect.statements, word).slice(0, MOST_OFFERED);
  if (kind !== "name" && kind !== "tag") return stored.slice(0, MOST_OFFERED);
  if (word.startsWith('"')) return stored.slice(0, MOST_OFFERED);
  const functions = begins(dialect.functions.map((name) => `${name}(`), word);
  return [...(word ? functions : []), ...stored, ...(word ? begins(dialect.clauses, word) : [])].slice(0, MOST_OFFERED);
}

function begins(texts, word) {
  const typed = word.toLowerCase();
  return texts.filter((text) => text.toLowerCase().startsWith(typed) && text !== word).map((text) => ({text, label: text}));
}
