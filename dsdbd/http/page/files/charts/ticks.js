/** Chooses round positions and labels for axis ticks. Has no side effects. */

import {instantOf, offsetAt, wallClock} from "../zone.js";

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const TIME_STEPS = [
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500], ...[1, 2, 5, 10, 15, 30].map((step) => step * SECOND),
  ...[1, 2, 5, 10, 15, 30].map((step) => step * MINUTE), ...[1, 2, 3, 6, 12].map((step) => step * HOUR),
  ...[1, 2, 7, 14].map((step) => step * DAY),
];
const MONTH_STEPS = [1, 3, 6, 12, 24, 60, 120, 240, 600, 1200];

/** Returns about `count` round values between `least` and `most`. */
export function valueTicks(least, most, count) {
  const rough = (most - least) / Math.max(count, 1);
  if (!(rough > 0) || !Number.isFinite(rough)) return [least];
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = [1, 2, 2.5, 5, 10].map((factor) => factor * power).find((one) => one >= rough * 0.999);
  const ticks = [];
  for (let number = Math.ceil(least / step - 1e-9); number * step <= most + step * 1e-9; number += 1) {
    ticks.push(Number((number * step).toPrecision(12)));
  }
  return ticks;
}

/**
 * Returns at most `count` round times in a range, as `{ms, label}`. Days start at midnight in the selected time zone.
 */
export function timeTicks(from, to, count) {
  const rough = (to - from) / Math.max(count, 1);
  const step = TIME_STEPS.find((one) => one >= rough);
  return step ? evenTicks(from, to, step) : monthTicks(from, to, rough / (30 * DAY));
}

function evenTicks(from, to, step) {
  const ticks = [];
  // Daylight saving time can change between two ticks. Long steps follow the wall clock, and short steps stay even.
  const offset = offsetAt(from);
  for (let wall = Math.ceil((from + offset) / step) * step; ; wall += step) {
    const ms = step > HOUR ? instantOf(wall) : wall - offset;
    if (!(ms <= to)) return ticks;
    if (ms >= from) ticks.push({ms, label: tickLabel(wallClock(ms), step)});
  }
}

function monthTicks(from, to, roughMonths) {
  const step = MONTH_STEPS.find((one) => one >= roughMonths) ?? MONTH_STEPS.at(-1);
  const start = wallClock(from);
  const ticks = [];
  for (let month = Math.ceil((start.getUTCFullYear() * 12 + start.getUTCMonth()) / step) * step; ; month += step) {
    const year = Math.floor(month / 12);
    const ms = instantOf(new Date(0).setUTCFullYear(year, month % 12, 1));
    if (!(ms <= to)) return ticks;
    if (ms >= from) ticks.push({ms, label: step >= 12 ? `${year}` : `${year}-${two(month % 12 + 1)}`});
  }
}

function tickLabel(date, step) {
  const day = `${two(date.getUTCMonth() + 1)}-${two(date.getUTCDate())}`;
  if (step >= DAY) return day;
  const minutes = `${two(date.getUTCHours())}:${two(date.getUTCMinutes())}`;
  if (step >= MINUTE) return minutes === "00:00" ? day : minutes;
  const seconds = `${minutes}:${two(date.getUTCSeconds())}`;
  return step >= SECOND ? seconds : `${seconds}.${String(date.getUTCMilliseconds()).padStart(3, "0")}`;
}

function two(number) {
  return String(number).padStart(2, "0");
}
