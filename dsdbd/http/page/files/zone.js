/**
 * The time zone in which all charts and tables show times. When it changes, the document receives a "timezone" event,
 * on which charts repaint and `repeat` runs its work. Any other view that shows times must listen for the event.
 */

import {h} from "./dom.js";

const KEY = "dsdb.zone";
const DAY_MS = 86_400_000;
/** The selected IANA time zone, or an empty string for that of the browser. */
let selected = "";
let offsets = null;

/** Selects a time zone. A name that the browser does not know selects the browser's time zone. */
export function setZone(name) {
  try {
    offsets = name ? new Intl.DateTimeFormat("en-US", {timeZone: name, timeZoneName: "longOffset"}) : null;
    selected = name;
  } catch {
    setZone("");
  }
}

export function zoneName() {
  return selected || new Intl.DateTimeFormat().resolvedOptions().timeZone;
}

/** Returns the number of milliseconds by which the time zone is ahead of UTC at an instant. */
export function offsetAt(ms) {
  const date = new Date(ms);
  if (!offsets || Number.isNaN(date.getTime())) return -date.getTimezoneOffset() * 60_000;
  const [, sign, hours = 0, minutes = 0, seconds = 0] = /GMT(?:(.)(\d+):(\d+)(?::(\d+))?)?/.exec(offsets.format(date));
  return (sign === "+" ? 1000 : -1000) * (hours * 3600 + minutes * 60 + Number(seconds));
}

/** Returns a date whose UTC fields are the wall-clock time at an instant. */
export function wallClock(ms) {
  return new Date(ms + offsetAt(ms));
}

/** The inverse of `wallClock`. As in `Date`, a repeated time is its first occurrence, and a skipped time moves forward. */
export function instantOf(wallMs) {
  const candidates = [-DAY_MS, DAY_MS].map((distance) => wallMs - offsetAt(wallMs + distance));
  return candidates.find((ms) => ms + offsetAt(ms) === wallMs) ?? candidates[0];
}

/** Restores the user's last choice, and returns the selector. */
export function zoneSelector() {
  setZone(localStorage.getItem(KEY) ?? "");
  const names = new Set(["", "UTC", ...Intl.supportedValuesOf("timeZone"), selected]);
  return h("select", {id: "zone", "aria-label": "Time zone", title: "Time zone", onchange: ({target}) => {
    setZone(target.value);
    localStorage.setItem(KEY, selected);
    document.dispatchEvent(new Event("timezone"));
  }}, [...names].map((name) => h("option", {value: name, label: name || "Local time", selected: name === selected})));
}
