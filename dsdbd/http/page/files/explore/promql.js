/** Builds PromQL queries, and converts their results to chart lines and rows. Has no side effects. */

import {intervalOf, seconds} from "./influxql.js";

const STRING_OR_COMMENT = /"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`[^`]*`|#.*/g;
const METRIC_NAME = /^[A-Za-z_:][\w:]*$/;
const INFINITIES = {"+Inf": Infinity, "-Inf": -Infinity};

export const labelName = (name) => (/^[A-Za-z_]\w*$/.test(name) ? name : JSON.stringify(name));
const matcher = ([name, value]) => `${labelName(name)}=${JSON.stringify(value)}`;

/** Returns the text with strings replaced by `§` and comments by spaces, so that offsets are unchanged. */
export function codeOf(text) {
  return text.replace(STRING_OR_COMMENT, (found) => (found[0] === "#" ? " " : "§").repeat(found.length));
}

/** Returns whether an expression is a string or a range vector, which a range query cannot evaluate. */
export function needsInstant(text) {
  const code = codeOf(text).replace(/\s/g, "");
  // A range is the result unless it is an argument of a call. Operators do not accept ranges.
  const isCall = [];
  for (const {0: bracket, index} of code.matchAll(/[()[]/g)) {
    if (bracket === "(") isCall.push(/[\w)]/.test(code[index - 1] ?? ""));
    else if (bracket === ")") isCall.pop();
    else if (!isCall.includes(true)) return true;
  }
  return /^\(*§/.test(code);
}

/** Returns the API route and its parameters for a query. `bounds` are the range's start and end in milliseconds. */
export function requestOf(text, range, bounds) {
  const interval = intervalOf(range);
  const step = seconds(interval);
  // Like Grafana, assume a scrape interval of 15 seconds for the shortest window that always has a rate.
  const query = text.replace(/\$(?:__)?interval\b/g, interval)
    .replace(/\$__rate_interval\b/g, `${Math.max(step + 15, 60)}s`);
  const end = Math.ceil(bounds[1] / 1000);
  if (needsInstant(text)) return {route: "query", params: {query, time: end}};
  // Count the steps back from the end, so that the last step has the newest samples.
  const start = end - Math.ceil((bounds[1] - bounds[0]) / 1000 / step) * step;
  return {route: "query_range", params: {query, start, end, step}};
}

/** Formats a label set as the selector that matches it, such as `up{job="node"}`. */
export function seriesName({__name__: name = "", ...labels}) {
  const matchers = Object.keys(labels).sort().map((key) => matcher([key, labels[key]]));
  if (METRIC_NAME.test(name)) return matchers.length ? `${name}{${matchers.join(", ")}}` : name;
  return `{${[...(name ? [JSON.stringify(name)] : []), ...matchers].join(", ")}}`;
}

/** Returns the selector for the metric that a field appears as. */
export function fieldQuery(_policy, measurement, {fieldKey}) {
  return seriesName({__name__: fieldKey === "value" ? measurement : `${measurement}_${fieldKey}`});
}

/** Toggles a label matcher in the first selector with braces, or in a plain metric name. Otherwise returns null. */
export function withTag(text, key, value) {
  if (key === "__name__") return null;
  const added = matcher([key, value]);
  for (const [found, rest] of [[`, ${added}`, ""], [`{${added}, `, "{"], [`{${added}}`, ""]]) {
    if (text.includes(found)) return text.replace(found, rest);
  }
  if (METRIC_NAME.test(text)) return `${text}{${added}}`;
  const end = codeOf(text).indexOf("}");
  if (end < 0) return null;
  const before = text.slice(0, end);
  return `${before}${/[{,]\s*$/.test(before) ? "" : ", "}${added}${text.slice(end)}`;
}

/** Returns the series of a response's `data` as `{name, samples}`. A sample is `[seconds, string]`. */
export function seriesOf({resultType, result}) {
  if (resultType === "scalar" || resultType === "string") return [{name: resultType, samples: [result]}];
  return result.flatMap(({metric, values, value, histograms, histogram}) => {
    // A native histogram is shown as its count and its sum.
    const name = seriesName(metric), native = histograms ?? (histogram ? [histogram] : []);
    const part = key => ({name: `histogram_${key}(${name})`, samples: native.map(([time, one]) => [time, one[key]])});
    const floats = {name, samples: values ?? (value ? [value] : [])};
    return [floats, part("count"), part("sum")].filter(one => one.samples.length);
  });
}

/** Returns the chart line of a series. Missing steps become nulls, which leave gaps. `step` is in seconds, if any. */
export function curveOf({name, samples}, {start, end, step}) {
  const number = (text) => INFINITIES[text] ?? Number(text);
  if (!step) return {name, times: samples.map(([time]) => time * 1000), values: samples.map(([, text]) => number(text))};
  const times = Array.from({length: (end - start) / step + 1}, (_, at) => (start + at * step) * 1000);
  const values = times.map(() => null);
  for (const [time, text] of samples) values[Math.round((time - start) / step)] = number(text);
  return {name, times, values};
}

/** Returns the offset in `text` of the line and column that a syntax error reports, or -1. */
export function errorOffset(message, text) {
  const [, line, column] = /\b(\d+):(\d+): parse error/.exec(message) ?? [];
  const lines = text.split("\n");
  if (!(line >= 1 && line <= lines.length)) return -1;
  return [...lines.slice(0, line - 1), [...lines[line - 1]].slice(0, column - 1).join("")].join("\n").length;
}

/**
 * Returns the word before the cursor and the kind of token expected there, as `{word, kind, metric, label}`. The kind
 * is "metric", "label", "value" or "none".
 */
export function wordAt(text, cursor) {
  const before = text.slice(0, cursor);
  const code = codeOf(before);
  const [selector, metric] = /([\w:]*)\s*\{[^{}]*$/.exec(code) ?? [];
  const compared = selector && /(\w+)\s*(?:!?=|[=!]~)\s*((?:"(?:\\.|[^"\\])*)?)$/.exec(before);
  if (compared) return {word: compared[2], kind: "value", metric, label: compared[1]};
  const word = /[\w:]*$/.exec(code)[0];
  // Offer nothing after a string, in a comment or range, or for a number.
  if (/§\s*$|["'`]|\[[^\]]*$/.test(code) || !before.endsWith(code.at(-1)) || /^\d/.test(word)) return {word, kind: "none"};
  if (selector || /\b(?:by|without|on|ignoring)\s*\([^()]*$/i.test(code)) return {word, kind: "label", metric};
  return {word, kind: word || !code.trim() ? "metric" : "none"};
}
