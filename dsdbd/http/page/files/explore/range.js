/** The controls for a query's time range and refresh interval. */

import {h, put} from "../dom.js";
import {timeText} from "../format.js";
import {instantOf} from "../zone.js";
import {seconds} from "./influxql.js";

const LAST = [["15m", "15 min"], ["1h", "1 h"], ["6h", "6 h"], ["1d", "1 day"], ["7d", "7 days"], ["30d", "30 days"],
  ["52w", "1 year"], ["520w", "10 years"]];
const LIVE_S = [["", "off"], ["5", "5 s"], ["15", "15 s"], ["60", "1 min"]];
const DEFAULT_RANGE = {last: "1h"};

/** Returns the time range that the URL parameters specify. */
export function rangeOf({last, from, to}) {
  if (seconds(last ?? "")) return {last};
  const [begin, end] = [from, to].map((ms) => (Number.isNaN(new Date(Number(ms)).getTime()) ? NaN : Number(ms)));
  return from && to && begin < end ? {from: begin, to: end} : DEFAULT_RANGE;
}

/** Returns the start and end of a range in milliseconds. */
export function boundsOf(range) {
  return range.last ? [Date.now() - seconds(range.last) * 1000, Date.now()] : [range.from, range.to];
}

/** Creates the controls. `onRange(range)` and `onLive(seconds)` are called when the user changes a setting. */
export function makeRangeBar(onRange, onLive) {
  const presets = h("select", {"aria-label": "Time range", onchange: () => {
    if (presets.value === "own") showOwn(true);
    else onRange({last: presets.value});
  }});
  const [from, to] = ["From", "To"].map((label) => h("input", {type: "datetime-local", step: "1", "aria-label": label}));
  const own = h("form", {class: "row", hidden: true, onsubmit: (event) => {
    event.preventDefault();
    const [begin, end] = [from, to].map((input) => instantOf(input.valueAsNumber));
    to.setCustomValidity(begin < end ? "" : "The end must be after the start.");
    if (to.reportValidity()) onRange({from: begin, to: end});
  }}, from, "to", to, h("button", {}, "Show"));
  own.addEventListener("input", () => to.setCustomValidity(""));
  const live = h("select", {onchange: () => onLive(live.value)},
    LIVE_S.map(([value, label]) => h("option", {value}, label)));
  let range = DEFAULT_RANGE;

  function showOwn(isOpen) {
    own.hidden = !isOpen;
    if (!isOpen) return;
    const [begin, end] = boundsOf(range);
    from.value = inputText(begin);
    to.value = inputText(end);
  }

  function zoomOut() {
    const [begin, end] = boundsOf(range);
    const half = (end - begin) / 2;
    onRange({from: begin - half, to: Math.min(end + half, Math.max(Date.now(), end))});
  }

  return {
    element: h("div", {class: "row range"}, h("label", {}, "Last ", presets), own,
      h("button", {type: "button", onclick: zoomOut, title: "Double the time range"}, "Zoom out"),
      h("label", {}, "Refresh ", live)),
    show(next, liveS) {
      range = next;
      to.setCustomValidity("");
      const known = LAST.some(([value]) => value === range.last);
      put(presets, LAST.map(([value, label]) => h("option", {value}, label)),
        range.last && !known && h("option", {value: range.last}, range.last),
        h("option", {value: "own"}, range.last ? "from … to …" : `${secondText(range.from)} …`));
      presets.value = range.last ?? "own";
      showOwn(!range.last);
      live.value = liveS;
    },
  };
}

function inputText(ms) {
  return secondText(ms).replace(" ", "T");
}

function secondText(ms) {
  return timeText(Math.round(ms / 1000) * 1000);
}
