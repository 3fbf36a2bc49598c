/** Reads the first rows of a result of any size. */

import {partOf} from "../repeat.js";
import {ServerError, parseExact, sendQuery, warningsOf} from "../server.js";

export const MOST_ROWS = 1000;

/**
 * Returns the first rows of the results, and whether there are more. The request is aborted once enough rows have
 * arrived, unless that could skip a change. Throws ServerError for the first statement that failed.
 */
export async function firstRows(text, {signal, ...params}) {
  const reading = partOf(signal);
  const response = await sendQuery(text, {...params, chunked: "true", chunk_size: MOST_ROWS + 1, signal: reading.signal});
  const series = [];
  const warnings = [];
  let count = 0;
  let isCut = false;
  for await (const line of lines(response)) {
    for (const result of parseExact(line).results) {
      if (result.error) throw new ServerError(200, result.error);
      warnings.push(...warningsOf(result));
      for (const one of result.series ?? []) {
        if (isCut) break;
        const values = (one.values ?? []).slice(0, MOST_ROWS - count);
        isCut = values.length < (one.values ?? []).length;
        count += values.length;
        add(series, {...one, values, statement: result.statement_id});
        if (isCut && params.read_only !== "false") {
          reading.abort();
          return {series, count, warnings, isCut};
        }
      }
    }
  }
  return {series, count, warnings, isCut};
}

function add(series, next) {
  const last = series.at(-1);
  const isSame = last && last.statement === next.statement && last.name === next.name &&
    JSON.stringify([last.tags, last.columns]) === JSON.stringify([next.tags, next.columns]);
  if (isSame) last.values.push(...next.values);
  else series.push(next);
}

/** Yields the non-empty lines of a response as they arrive. */
export async function* lines(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const {done, value} = await reader.read();
    const parts = (rest + (value ?? "")).split("\n");
    rest = parts.pop();
    yield* parts.filter(Boolean);
    if (done) break;
  }
  if (rest.trim()) yield rest;
}
