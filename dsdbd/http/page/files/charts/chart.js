/** A time series line chart with a legend that shows values, and range selection by mouse, touch or keyboard. */

import {h} from "../dom.js";
import {timeText, wholeNumber} from "../format.js";
import {nearest, timeExtent, valueExtent} from "./curves.js";
import {readGestures} from "./gestures.js";
import {makeLegend} from "./legend.js";
import {axisFormat, colorOf, dot, drawAxes, drawCurve, makeScale} from "./painter.js";

const NEAR_PX = 25;
const SPOKEN_CURVES = 10;
const NON_FINITE = {NaN: "NaN", Infinity: "+Inf", "-Infinity": "-Inf"};

/**
 * Creates a chart, and returns `{element, draw(curves, range)}`.
 * `height` is in pixels, `format` formats values, and `hasZero` makes the y-axis include 0. `onRange(from, to)` is
 * called with times in milliseconds when the user selects a range.
 */
export function makeChart(name, {height = 320, format, hasZero = false, onRange, signal} = {}) {
  const tell = (value) => NON_FINITE[value] ?? (format ?? wholeNumber)(value);
  // The cursor is drawn on a separate layer, because redrawing many lines is too slow.
  const [picture, overlay] = [h("canvas", {}), h("canvas", {class: "overlay"})];
  const spoken = h("p", {class: "offscreen", "aria-live": "polite"});
  const frame = h("div", {
    class: "frame", tabindex: "0", role: "group", "aria-label": `${name}: chart. Left and right arrows read values` +
      `${onRange ? ", plus and minus change the range" : ""}.`,
  }, picture, overlay);
  const hidden = new Set();
  const legend = makeLegend(tell, toggle, (curve) => { strong = curve; paintOverlay(); });
  const element = h("figure", {class: "chart", "aria-label": name}, frame, legend.element, spoken);
  let curves = [];
  let range = null;
  let scale = null;
  let cursor = null;
  let cursorY = null;
  let dragFrom = null;
  let strong = "";

  const paint = onceAFrame(() => {
    const context = clear(picture, frame.clientWidth, height);
    if (!context) return;
    const extent = range ?? timeExtent(curves) ?? [Date.now() - 3_600_000, Date.now()];
    const times = extent[0] === extent[1] ? [extent[0] - 1000, extent[1] + 1000] : extent;
    const values = valueExtent(curves.filter((curve) => !hidden.has(curve.name)), times, hasZero);
    const labels = format ?? axisFormat(values);
    scale = makeScale(context, frame.clientWidth, height, times, values, labels);
    drawAxes(context, scale, labels, lineColors(element));
    curves.forEach((curve, number) => {
      if (!hidden.has(curve.name)) drawCurve(context, scale, curve, colorOf(number), false);
    });
    paintOverlay();
  });

  const paintOverlay = onceAFrame(() => {
    const context = scale && clear(overlay, frame.clientWidth, height);
    if (!context) return;
    const points = curves.map(pointAtCursor);
    const near = nearCurve(points);
    const emphasized = curves.findIndex((curve) => curve.name === (strong || near) && !hidden.has(curve.name));
    if (emphasized >= 0) drawCurve(context, scale, curves[emphasized], colorOf(emphasized), true);
    if (cursor !== null) drawCursor(context, points);
    legend.tell(cursor, points, hidden, near);
  });

  function drawCursor(context, points) {
    const x = scale.x(cursor);
    context.fillStyle = lineColors(element).faint;
    if (dragFrom !== null) {
      context.globalAlpha = 0.25;
      context.fillRect(Math.min(x, scale.x(dragFrom)), scale.top, Math.abs(x - scale.x(dragFrom)), scale.bottom - scale.top);
      context.globalAlpha = 1;
    }
    context.fillRect(x, scale.top, 1, scale.bottom - scale.top);
    points.forEach(({name: curve, time, value}, number) => {
      if (hidden.has(curve) || !Number.isFinite(value)) return;
      context.fillStyle = colorOf(number);
      dot(context, scale.x(time), scale.y(value), 3.5);
    });
  }

  /** Returns the point of a line at the cursor or, without a cursor, its last non-null point. */
  function pointAtCursor({name: curve, times, values}) {
    const at = cursor === null ? values.findLastIndex((value) => value !== null) : nearest(times, cursor);
    return {name: curve, time: times[at], value: values[at] ?? null};
  }

  /** Returns the name of the line under the pointer, or an empty string if no line is near. */
  function nearCurve(points) {
    if (cursor === null || cursorY === null) return "";
    const distances = points.map(({name: curve, value}) =>
      (hidden.has(curve) || !Number.isFinite(value) ? Infinity : Math.abs(scale.y(value) - cursorY)));
    const least = Math.min(...distances);
    return least <= NEAR_PX ? points[distances.indexOf(least)].name : "";
  }

  function toggle(curve) {
    if (!hidden.delete(curve)) hidden.add(curve);
    paint();
  }

  readGestures(frame, {
    scale: () => scale,
    cursor: () => cursor,
    move(time, y = null) {
      cursor = time === null ? null : Math.min(Math.max(time, scale.from), scale.to);
      cursorY = y;
      paintOverlay();
    },
    drag: (from) => { dragFrom = from; },
    speak() {
      const values = curves.map(pointAtCursor).filter((point) => !hidden.has(point.name)).slice(0, SPOKEN_CURVES)
        .map((point) => `${point.name} ${point.value === null ? "no value" : tell(point.value)}`);
      spoken.textContent = `${timeText(Math.round(cursor))}: ${values.join(", ")}`;
    },
  }, onRange);

  const observer = new ResizeObserver(paint);
  observer.observe(frame);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => {
    legend.make(curves);
    paint();
  }, {signal});
  document.addEventListener("timezone", paint, {signal});
  signal?.addEventListener("abort", () => observer.disconnect());

  return {
    element,
    /** Replaces the chart's lines. `wanted` is the time range to show, or null to fit the data. */
    draw(next, wanted = null) {
      const isSame = next.length === curves.length && next.every((curve, at) => curve.name === curves[at].name);
      curves = next;
      range = wanted;
      // Rebuild the legend only if the lines have changed, so that it keeps the focus.
      if (!isSame) legend.make(curves);
      paint();
    },
  };
}

/** Wraps `work` so that it runs once before the next frame, however often it is called. */
function onceAFrame(work) {
  let isDue = false;
  return () => {
    if (isDue) return;
    isDue = true;
    requestAnimationFrame(() => {
      isDue = false;
      work();
    });
  };
}

/** Resizes and clears a canvas, and returns its context, or null if the canvas is not visible. */
function clear(canvas, width, height) {
  if (!width) return null;
  const ratio = devicePixelRatio || 1;
  canvas.width = width * ratio;
  canvas.height = height * ratio;
  canvas.style.width = `${width}px`;
  canvas.style.height = `${height}px`;
  const context = canvas.getContext("2d");
  context.scale(ratio, ratio);
  return context;
}

function lineColors(element) {
  const style = getComputedStyle(element);
  return {line: style.getPropertyValue("--line"), faint: style.getPropertyValue("--faint")};
}
