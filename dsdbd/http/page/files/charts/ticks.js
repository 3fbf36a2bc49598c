/** Chooses round positions and labels for axis ticks. Has no side effects. */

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
 * Returns at most `count` round times in a range, as `{ms, label}`. Days start at midnight in the browser's time zone.
 */
export function timeTicks(from, to, count) {
  const rough = (to - from) / Math.max(count, 1);
  const step = TIME_STEPS.find((one) => one >= rough);
  return step ? evenTicks(from, to, step) : monthTicks(from, to, rough / (30 * DAY));
}

function evenTicks(from, to, step) {
  const offset = (ms) => new Date(ms).getTimezoneOffset() * MINUTE;
  const ticks = [];
  const first = Math.ceil((from - offset(from)) / step) * step;
  for (let local = first; ; local += step) {
    // Compute the UTC offset for each tick, because daylight saving time can change between two ticks.
    const ms = local + offset(local + offset(from));
    if (ms > to) return ticks;
    if (ms >= from) ticks.push({ms, label: tickLabel(new Date(ms), step)});
  }
}

function monthTicks(from, to, roughMonths) {
  const step = MONTH_STEPS.find((one) => one >= roughMonths) ?? MONTH_STEPS.at(-1);
  const start = new Date(from);
  const ticks = [];
  for (let month = Math.ceil((start.getFullYear() * 12 + start.getMonth()) / step) * step; ; month += step) {
    const date = new Date(2000, 0, 1);
    date.setFullYear(Math.floor(month / 12), month % 12, 1);
    if (!(date.getTime() <= to)) return ticks;
    const label = step >= 12 ? `${date.getFullYear()}` : `${date.getFullYear()}-${two(date.getMonth() + 1)}`;
    if (date.getTime() >= from) ticks.push({ms: date.getTime(), label});
  }
}

function tickLabel(date, step) {
  const day = `${two(date.getMonth() + 1)}-${two(date.getDate())}`;
  if (step >= DAY) return day;
  const minutes = `${two(date.getHours())}:${two(date.getMinutes())}`;
  if (step >= MINUTE) return minutes === "00:00" ? day : minutes;
  const seconds = `${minutes}:${two(date.getSeconds())}`;
  return step >= SECOND ? seconds : `${seconds}.${String(date.getMilliseconds()).padStart(3, "0")}`;
}

function two(number) {
  return String(number).padStart(2, "0");
}
