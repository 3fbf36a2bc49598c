/** The control for a period, such as 30 days. */

import {h} from "../dom.js";
import {select} from "../forms.js";

const UNITS_S = {y: 31_536_000, d: 86_400, h: 3600, m: 60, s: 1};
const LONGEST_S = 290 * UNITS_S.y;
const LABELS = {s: "seconds", m: "minutes", h: "hours", d: "days", y: "years"};

/** Parses a duration as SHOW RETENTION POLICIES prints it. */
export function secondsOf(text) {
  return [...text.matchAll(/([\d.]+)([hms])/g)].reduce((sum, [, number, unit]) => sum + Number(number) * UNITS_S[unit], 0);
}

/**
 * Returns `{element, seconds(), text()}`, where `text` returns an InfluxQL duration. `units` has the letters of the units
 * to offer. `none` is the label of a period of 0, if that is allowed.
 */
export function makePeriod(name, current_s, units, none) {
  const own = current_s ? Object.keys(UNITS_S).find((unit) => current_s % UNITS_S[unit] === 0) ?? "s" : "";
  const count = h("input", {
    name, type: "number", min: "1", required: true, "aria-label": `${name}: number`,
    value: own ? Math.ceil(current_s / UNITS_S[own]) : 30,
  });
  const offered = Object.entries(LABELS).filter(([unit]) => unit === own || units.includes(unit));
  const unit = select(`${name} unit`, none ? [["", none], ...offered] : offered, own);
  unit.setAttribute("aria-label", `${name}: unit`);
  const update = () => Object.assign(count, {hidden: !unit.value, disabled: !unit.value, max: LONGEST_S / (UNITS_S[unit.value] ?? 1)});
  unit.addEventListener("change", update);
  update();
  const number = () => Number(count.value);
  return {
    element: h("span", {class: "period"}, count, unit),
    seconds: () => (unit.value ? number() * UNITS_S[unit.value] : 0),
    text: () => (unit.value === "y" ? `${number() * 365}d` : `${number()}${unit.value}`),
  };
}
