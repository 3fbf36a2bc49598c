/** Handles mouse, touch and keyboard input on a chart. */

const MIN_DRAG_PX = 5;
const KEY_STEP = 1 / 100;

/**
 * Attaches the input handlers. `chart` provides `scale()` (null before the first paint), `cursor()` (a time or null),
 * `move(time, y)`, `drag(from)` and `speak()`, which announces the values at the cursor to screen readers.
 * `onRange(from, to)` is optional.
 */
export function readGestures(frame, chart, onRange) {
  let dragFrom = null;
  const timeOf = (event) => chart.scale().time(event.clientX - frame.getBoundingClientRect().left);

  function drag(from) {
    dragFrom = from;
    chart.drag(from);
  }

  frame.addEventListener("pointermove", (event) => {
    if (chart.scale()) chart.move(timeOf(event), event.clientY - frame.getBoundingClientRect().top);
  });
  frame.addEventListener("pointerleave", () => { if (dragFrom === null) chart.move(null); });
  frame.addEventListener("pointerdown", (event) => {
    if (!onRange || !chart.scale() || event.button !== 0) return;
    frame.setPointerCapture(event.pointerId);
    drag(timeOf(event));
  });
  frame.addEventListener("pointerup", (event) => {
    if (dragFrom === null) return;
    const scale = chart.scale();
    const [from, to] = [dragFrom, timeOf(event)].sort((one, other) => one - other);
    drag(null);
    chart.move(null);
    if (scale.x(to) - scale.x(from) >= MIN_DRAG_PX) onRange(Math.max(from, scale.from), Math.min(to, scale.to));
  });
  frame.addEventListener("pointercancel", () => {
    drag(null);
    chart.move(null);
  });
  frame.addEventListener("dblclick", () => {
    const {from, to} = chart.scale();
    onRange?.(from - (to - from) / 2, to + (to - from) / 2);
  });
  frame.addEventListener("keydown", (event) => {
    if (!chart.scale()) return;
    const {from, to} = chart.scale();
    const span = to - from;
    const middle = chart.cursor() ?? (from + to) / 2;
    if (event.key === "ArrowLeft" || event.key === "ArrowRight") {
      chart.move(middle + (event.key === "ArrowLeft" ? -1 : 1) * span * KEY_STEP * (event.shiftKey ? 10 : 1));
      chart.speak();
    } else if (onRange && event.key === "+") onRange(middle - span / 4, middle + span / 4);
    else if (onRange && event.key === "-") onRange(middle - span, middle + span);
    else if (event.key === "Escape") chart.move(null);
    else return;
    event.preventDefault();
  });
}
