/** Runs Flux for the Explore view. See languages.js for the interface. */

import {counted, wholeNumber} from "../../format.js";
import {partOf} from "../../repeat.js";
import {send, WARNING_HEADER} from "../../server.js";
import {MOST_OFFERED} from "../completion.js";
import {csvResponse} from "../csv.js";
import {aggregateOf, bodyOf, curvesOfSections, errorOffset, fieldQuery, sectionsOf, tableOf, tagFilter} from "../flux.js";
import {boundsOf} from "../range.js";
import {lines, MOST_ROWS} from "../rows.js";

const PATH = "api/v2/query";
const MAX_CHART_ROWS = 100_000;
export const FUNCTIONS = ("aggregateWindow count derivative difference distinct drop fill filter first group keep last " +
  "limit map max mean median min movingAverage pivot quantile range rename sort sum top yield").split(" ");
const VARIABLES = ["bucket", "timeRangeStart", "timeRangeStop", "windowPeriod"];

export const flux = {
  label: "Flux",
  placeholder: "from(bucket: v.bucket) |> range(start: v.timeRangeStart, stop: v.timeRangeStop)",
  hint: (text) => (/\brange\(/.test(text) ? "Use v.timeRangeStart and v.timeRangeStop to apply the time range above." : ""),
  hasRange: (text) => /\bv\.timeRangeStart\b/.test(text),
  fieldQuery, aggregateOf, tagFilter, prepare, usesPolicy: true,
  complete(text, cursor) {
    const [, pipe, word] = /(?:(\|>\s*)|\bv\.)(\w*)$/.exec(text.slice(0, cursor)) ?? [];
    const offered = (pipe ? FUNCTIONS.map((name) => `${name}(`) : VARIABLES).filter((one) => word && one.startsWith(word) && one !== word);
    return {word, offered: offered.slice(0, MOST_OFFERED).map((label) => ({text: label, label}))};
  },
};

function prepare({q, db, rp, range}) {
  const body = bodyOf(q, rp ? `${db}/${rp}` : db, range, boundsOf(range));

  /** Reads up to `most` rows, and then cancels the query. */
  async function evaluate(signal, most) {
    const reading = partOf(signal);
    try {
      const response = await send(PATH, {method: "POST", body, signal: reading.signal});
      return {sections: await sectionsOf(lines(response), most), warnings: [response.headers.get(WARNING_HEADER)]};
    } finally {
      reading.abort();
    }
  }

  return {
    text: q, path: PATH, params: body, nothing: "No rows.",
    async read({signal}, points) {
      const {sections, warnings} = await evaluate(signal, (points ? MAX_CHART_ROWS : MOST_ROWS) + 1);
      const count = sections.reduce((sum, {rows}) => sum + rows.length, 0);
      const curves = points ? curvesOfSections(sections) : [];
      if (curves.length) {
        warnings.push(count > MAX_CHART_ROWS &&
          `The chart shows only the first ${wholeNumber(MAX_CHART_ROWS)} rows. To chart all of them, use aggregateWindow.`);
        return {warnings, curves, facts: [counted(count, "row"), counted(curves.length, "series", "series")]};
      }
      let left = MOST_ROWS;
      const series = sections.flatMap((one) => {
        const rows = one.rows.slice(0, left);
        left -= rows.length;
        return rows.length ? [tableOf({...one, rows})] : [];
      });
      return {warnings, series, facts: [counted(MOST_ROWS - left, "row")], isCut: count > MOST_ROWS};
    },
    async csv({signal}) {
      const {sections, warnings} = await evaluate(signal, Infinity);
      return {warnings, response: csvResponse(sections.flatMap(({columns, rows}) => [columns, ...rows]))};
    },
    errorOffset: ({message}) => errorOffset(message, q),
  };
}
