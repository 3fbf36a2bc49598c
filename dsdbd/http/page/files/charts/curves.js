/**
 * Converts query results to chart lines ("curves") of the form `{name, times, values}`. Times are in ascending
 * milliseconds, and values are numbers or null. Null, NaN and infinities are not drawn. Has no side effects.
 */

/** Returns a line for each numeric column of results that were requested with `epoch=ms`. */
export function curvesOf(results) {
  const all = results.flatMap((result) => result.series ?? []);
  const measurements = new Set(all.map((series) => series.name));
  const differing = Object.keys(all[0]?.tags ?? {}).filter((tag) => all.some((one) => one.tags?.[tag] !== all[0].tags[tag]));
  return all.flatMap((series) => curvesOfSeries(series, measurements.size > 1, all.length > 1 ? differing : null));
}

/** Returns the lines of one series. `differing` lists the tags to include in their names, or is null for all tags. */
function curvesOfSeries(series, isNamed, differing) {
  const at = series.columns.indexOf("time");
  const rows = series.values ?? [];
  if (at < 0 || !rows.length) return [];
  const ordered = rows.length > 1 && rows[0][at] > rows.at(-1)[at] ? [...rows].reverse() : rows;
  const times = ordered.map((row) => row[at]);
  const tags = Object.entries(series.tags ?? {})
    .filter(([key, value]) => value !== "" && (!differing || differing.includes(key)))
    .map(([key, value]) => `${key}=${value}`).join(" ");
  const columns = series.columns.map((name, number) => ({name, number}))
    .filter(({number}) => number !== at && isNumeric(ordered, number));
  return columns.map(({name, number}) => ({
    name: [isNamed ? series.name : "", tags, columns.length > 1 || !tags ? name : ""].filter(Boolean).join(" · "),
    times,
    values: ordered.map((row) => (row[number] === null ? null : Number(row[number]))),
  }));
}

function isNumeric(rows, number) {
  const known = rows.find((row) => row[number] !== null);
  return known !== undefined && ["number", "boolean"].includes(typeof known[number]);
}

/** Returns the index of the entry in the sorted array `times` that is closest to `time`. */
export function nearest(times, time) {
  let low = 0;
  let high = times.length - 1;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (times[middle] < time) low = middle + 1;
    else high = middle;
  }
  return low > 0 && time - times[low - 1] < times[low] - time ? low - 1 : low;
}

/** Returns the earliest and latest timestamps of the lines, or null if they have no points. */
export function timeExtent(curves) {
  const known = curves.filter((curve) => curve.times.length);
  if (!known.length) return null;
  return [Math.min(...known.map((curve) => curve.times[0])), Math.max(...known.map((curve) => curve.times.at(-1)))];
}

/**
 * Returns the minimum and maximum values in a time range, with padding. The result includes 0 if the values are close
 * to it or if `hasZero` is true.
 */
export function valueExtent(curves, [from, to], hasZero = false) {
  let least = Infinity;
  let most = -Infinity;
  for (const {times, values} of curves) {
    for (let at = 0; at < times.length; at += 1) {
      const value = values[at];
      if (!Number.isFinite(value) || times[at] < from || times[at] > to) continue;
      if (value < least) least = value;
      if (value > most) most = value;
    }
  }
  if (least > most) return [0, 1];
  if (least > 0 && (hasZero || least < most * 0.4)) least = 0;
  if (most < 0 && (hasZero || most > least * 0.4)) most = 0;
  if (least === most) return least === 0 ? [0, 1] : [least - Math.abs(least) * 0.1, most + Math.abs(most) * 0.1];
  const room = (most - least) * 0.05;
  return [least === 0 ? 0 : least - room, most === 0 ? 0 : most + room];
}
