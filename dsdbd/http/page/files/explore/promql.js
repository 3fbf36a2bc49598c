/** Builds PromQL queries, and converts their results to chart lines and rows. Has no side effects. */

import {intervalOf, seconds} from "./influxql.js";

const STRING_OR_COMMENT = /"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`[^`]*`|#.*/g;
const METRIC_NAME = /^[A-Za-z_:][\w:]*$/;
/** Matches a selector, or otherwise a label list, range or function name, whose words are not metric names. */
const SELECTOR = /\b(?:by|without|on|ignoring|group_left|group_right)\s*\([^)]*\)|\[[^\]]*\]|[\w:]+\s*\(|(?=[\w:{])([\w:]*)(?:\s*\{([^}]*)\})?/dg;
const REGEX_SPECIAL = /[\\^$.*+?()[\]{}|]/g;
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
export function requestOf(text, range, bounds, isInstant = false) {
  const interval = intervalOf(range);
  const step = seconds(interval);
  // Like Grafana, assume a scrape interval of 15 seconds for the shortest window that always has a rate.
  const query = text.replace(/\$(?:__)?interval\b/g, interval)
    .replace(/\$__rate_interval\b/g, `${Math.max(step + 15, 60)}s`);
  const end = Math.ceil(bounds[1] / 1000);
  if (isInstant || needsInstant(text)) return {route: "query", params: {query, time: end}};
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

/** Implements `aggregateOf` (see languages.js). */
export function aggregateOf(text) {
  const [, name = "", selector = text] = /^(avg|min|max|sum|count)_over_time\((.*)\[\$interval\]\)$/s.exec(text) ?? [];
  return /^(?=[A-Za-z_:{])[\w:]*(?:\{[^}]*\})?$/.test(codeOf(selector)) && {
    name: name.replace("avg", "mean"), withName: (other) => (other ? `${other.replace("mean", "avg")}_over_time(${selector}[$interval])` : selector),
  };
}

/** Implements `tagFilter` (see languages.js) for every selector of the measurement's metrics. */
export function tagFilter(text, key, measurement) {
  const selectors = selectorsOf(text).filter(({metric}) => `${metric}_`.startsWith(`${measurement}_`));
  if (!selectors.length || key === "__name__") return null;
  const isOwn = ({label, operator}) => operator && label === key;
  return {
    values: selectors[0].matchers.filter(isOwn).flatMap(valuesOf),
    withValues(values) {
      const any = JSON.stringify(values.map((value) => value.replace(REGEX_SPECIAL, "\\$&")).join("|"));
      const added = values.length > 1 ? [`${labelName(key)}=~${any}`] : values.map((value) => matcher([key, value]));
      return selectors.reduceRight((edited, {name, matchers, start, end}) => {
        const all = [...matchers.filter((one) => !isOwn(one)).map(({written}) => written), ...added].join(", ");
        return `${edited.slice(0, start)}${name}${all && `{${all}}`}${edited.slice(end)}`;
      }, text);
    },
  };
}

function selectorsOf(text) {
  return [...codeOf(text).matchAll(SELECTOR)].filter((found) => found[1] !== undefined).map((found) => {
    const [whole, name, inner = ""] = found;
    const matchers = [...inner.matchAll(/(\w+|§+)(?:\s*([=!]~|!?=)\s*(§+))?/dg)].map(({indices}) => {
      const [written, label, operator, value] = indices.map((span) =>
        (span ? text.slice(...span.map((at) => at + found.indices[2][0])) : ""));
      return {written, label: unquoted(label), operator, value: unquoted(value)};
    });
    const naming = matchers.find(({label, operator}) => !operator || label === "__name__");
    const metric = name || naming?.value || naming?.label || "";
    return {name, metric, matchers, start: found.index, end: found.index + whole.length};
  });
}

function unquoted(text) {
  if (!/^["'`]/.test(text)) return text;
  try {
    return JSON.parse(text);
  } catch {
    return text[0] === "`" ? text.slice(1, -1) : text.slice(1, -1).replace(/\\(.)/g, "$1");
  }
}

/** Returns the values that a matcher lists. A negation or a pattern lists none. */
function valuesOf({operator, value}) {
  if (operator === "=") return [value];
  if (operator !== "=~" || value.replace(/\\\W|\|/g, "").match(REGEX_SPECIAL)) return [];
  return [...`${value}|`.matchAll(/((?:\\.|[^\\|])*)\|/g)].map(([, one]) => one.replace(/\\(.)/g, "$1"));
}

/** Converts a sample's value to a number. */
export const numberOf = (text) => INFINITIES[text] ?? Number(text);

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
  if (!step) return {name, times: samples.map(([time]) => time * 1000), values: samples.map(([, text]) => numberOf(text))};
  const times = Array.from({length: (end - start) / step + 1}, (_, at) => (start + at * step) * 1000);
  const values = times.map(() => null);
  for (const [time, text] of samples) values[Math.round((time - start) / step)] = numberOf(text);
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
