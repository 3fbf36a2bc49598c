/** Reads the report of `dsdb import`. Has no side effects. */

/** The flags for which a form has fields, with their labels. The first few are always visible. */
export const FLAGS = {
  measurement: "Measurement", tags: "Tag columns", timezone: "Time zone", time: "Time columns", "time-format": "Time format",
  "time-parts": "Parts of the time", precision: "Unit of numeric times", dates: "Order of dates", "repeated-hour": "Repeated hour",
  period: "Numbered periods", header: "Header line", delimiter: "Delimiter", decimal: "Decimal separator", encoding: "Encoding",
  types: "Field types", units: "Units", missing: "Cells without a value", "fill-down": "Columns to fill down",
  unpivot: "Field for times across columns", "unpivot-start": "Start of these times", sheet: "Sheets", "sheet-tag": "Tag for the sheet",
  records: "Path of JSON records", policy: "Retention policy",
};
export const SWITCHES = {"keep-all": "Keep all rows with the same time", "keep-last": "Keep only the last of them"};
const REPEATING_FLAGS = /^.*: these flags repeat this reading.*\n(?: {2}-.*\n)+/gm;
const PROGRESS = /^[\d,]+ points?(?:, \d+ %)?(?:, about .* left)?\n/gm;
const ADVICE = /\b(?:use|or) -([a-z-]+)(?: ('[^']*'(?:"'"'[^']*')*|[^\s']*[^\s'.,;:]))?/gi;

/**
 * Returns `{text, summary, advice, range, measurement}`. `summary` is the last line, and `advice` has the pairs of a
 * flag and its value that the report recommends. The last two are undefined unless a preview has found points.
 */
export function readReport(report) {
  const text = report.replace(REPEATING_FLAGS, "").replace(PROGRESS, "").trimEnd();
  const [, first, last, name] = /^Time range: (\S+) to (\S+)\nSample points:\n {2}\S+ ((?:\\.|[^ ,\n])+)/m.exec(text) ?? [];
  const advice = [...text.matchAll(ADVICE)].filter(([, flag, value]) => Object.hasOwn(SWITCHES, flag) || (Object.hasOwn(FLAGS, flag) && value))
    .map(([, flag, value]) => [flag, Object.hasOwn(SWITCHES, flag) ? "" : value.replace(/^'(.*)'$/, "$1").replaceAll("'\"'\"'", "'")]);
  return {
    text, summary: text.split("\n").at(-1), advice: [...new Map(advice.map((one) => [String(one), one])).values()].slice(0, 4),
    range: first && {from: Date.parse(first) - 1000, to: Date.parse(last) + 1000}, measurement: name?.replace(/\\([, ])/g, "$1"),
  };
}
