/** Draws axes and lines on a canvas. */

import {shortNumber} from "../format.js";
import {timeTicks, valueTicks} from "./ticks.js";

const LIGHT = ["#0b7a75", "#c8415a", "#3566c2", "#a96a00", "#7b4fa3", "#4a7c1f", "#b8477e", "#5b6770", "#00778a", "#99502b"];
const DARK = ["#3fc1b6", "#ff7b8a", "#7aa7ff", "#f0b04c", "#bd94e8", "#93cf5b", "#f08abf", "#a9b6bf", "#4fc4dc", "#dc9270"];
const ROOM = {top: 8, right: 10, bottom: 22};
const FONT = '12px system-ui, "DejaVu Sans", sans-serif';

/** Returns the colour for the line with the given index. */
export function colorOf(number) {
  const colors = matchMedia("(prefers-color-scheme: dark)").matches ? DARK : LIGHT;
  return colors[number % colors.length];
}

/** Returns the scale that maps timestamps and values to positions on a canvas of the given size. */
export function makeScale(context, width, height, [from, to], [least, most], format) {
  context.font = FONT;
  const ticks = valueTicks(least, most, Math.max(Math.floor(height / 45), 2))
    .filter((tick, at, all) => !at || format(tick) !== format(all[at - 1]));
  const left = Math.ceil(Math.max(...ticks.map((tick) => context.measureText(format(tick)).width), 20)) + 12;
  const inner = {width: Math.max(width - left - ROOM.right, 10), height: Math.max(height - ROOM.top - ROOM.bottom, 10)};
  return {
    left, top: ROOM.top, right: left + inner.width, bottom: ROOM.top + inner.height, ticks, from, to,
    x: (time) => left + ((time - from) / (to - from || 1)) * inner.width,
    y: (value) => ROOM.top + (1 - (value - least) / (most - least || 1)) * inner.height,
    time: (x) => from + ((x - left) / inner.width) * (to - from),
  };
}

export function drawAxes(context, scale, format, {line, faint}) {
  context.font = FONT;
  context.lineWidth = 1;
  context.strokeStyle = line;
  context.fillStyle = faint;
  context.textBaseline = "middle";
  context.textAlign = "right";
  for (const tick of scale.ticks) {
    const y = Math.round(scale.y(tick)) + 0.5;
    stroke(context, scale.left, y, scale.right, y);
    context.fillText(format(tick), scale.left - 7, y);
  }
  context.textBaseline = "alphabetic";
  context.textAlign = "center";
  const room = Math.max(Math.floor((scale.right - scale.left) / 80), 2);
  for (const {ms, label} of timeTicks(scale.from, scale.to, room)) {
    const x = Math.round(scale.x(ms)) + 0.5;
    stroke(context, x, scale.bottom, x, scale.bottom + 4);
    const half = context.measureText(label).width / 2;
    if (x - half > 0 && x + half < scale.right + ROOM.right) context.fillText(label, x, scale.bottom + 17);
  }
}

function stroke(context, x1, y1, x2, y2) {
  context.beginPath();
  context.moveTo(x1, y1);
  context.lineTo(x2, y2);
  context.stroke();
}

/** Draws a line. A null or non-finite value leaves a gap, and an isolated value is drawn as a dot. */
export function drawCurve(context, scale, {times, values}, color, isStrong) {
  context.save();
  context.beginPath();
  context.rect(scale.left - 2, scale.top - 4, scale.right - scale.left + 4, scale.bottom - scale.top + 8);
  context.clip();
  context.strokeStyle = context.fillStyle = color;
  context.lineWidth = isStrong ? 3 : 1.5;
  context.lineJoin = "round";
  context.beginPath();
  const dots = [];
  let length = 0;
  for (let at = 0; at <= times.length; at += 1) {
    const value = at < times.length ? values[at] : null;
    if (!Number.isFinite(value)) {
      if (length === 1) dots.push(at - 1);
      length = 0;
      continue;
    }
    const [x, y] = [scale.x(times[at]), scale.y(value)];
    if (length) context.lineTo(x, y);
    else context.moveTo(x, y);
    length += 1;
  }
  context.stroke();
  for (const at of dots) dot(context, scale.x(times[at]), scale.y(values[at]), isStrong ? 4 : 2.5);
  context.restore();
}

export function dot(context, x, y, radius) {
  context.beginPath();
  context.arc(x, y, radius, 0, 2 * Math.PI);
  context.fill();
}

/** Returns a formatter for short axis labels that have enough digits to distinguish adjacent ticks. */
export function axisFormat([least, most]) {
  const size = Math.max(Math.abs(least), Math.abs(most));
  const digits = Math.min(Math.max(Math.ceil(Math.log10(size / (most - least || 1))) + 2, 3), 12);
  return (value) => shortNumber(value, digits);
}
