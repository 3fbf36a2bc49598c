/** The form that writes one point. */

import {h, notice, put} from "../dom.js";
import {fieldRow, makeForm, select, textInput} from "../forms.js";
import {write} from "../server.js";
import {instantOf} from "../zone.js";
import {chartLink} from "./charts.js";

const TYPES = {
  float: {label: "number", pattern: "\\s*-?(\\d+\\.?\\d*|\\.\\d+)([eE][\\-+]?\\d+)?\\s*", title: "A number such as 21.5", text: (value) => value.trim()},
  integer: {label: "integer", pattern: "\\s*-?\\d+\\s*", title: "A whole number", text: (value) => `${value.trim()}i`},
  string: {label: "string", pattern: ".*", title: "", text: (value) => `"${value.replace(/["\\]/g, "\\$&")}"`},
  boolean: {label: "true or false", pattern: "true|false", title: "true or false", text: (value) => value},
};
/** Line protocol cannot escape a backslash in a name, and a line that starts with # is a comment. */
const NAME = {pattern: "\\s*[^\\\\\\s#][^\\\\]*", title: "A name without backslashes that does not start with #"};

/** Returns the line protocol of a point. `tags` has pairs of a key and a value, and `time` is in nanoseconds or empty. */
function lineOf(measurement, tags, field, type, value, time) {
  const name = (text) => text.trim().replace(/[, =]/g, "\\$&");
  const series = [measurement.trim().replace(/[, ]/g, "\\$&"), ...tags.map((pair) => pair.map(name).join("="))];
  return `${series.join(",")} ${name(field)}=${TYPES[type].text(value)}${time && ` ${time}`}`;
}

/** `database` is the control that selects the database. */
export function pointForm(database, signal) {
  const measurement = textInput("measurement", {...NAME, required: true, placeholder: "climate"});
  const tags = textInput("tags", {
    placeholder: "room=cellar, floor=0", pattern: "[^=,\\\\]+=[^=,\\\\]+(,[^=,\\\\]+=[^=,\\\\]+)*", title: "Pairs such as room=cellar, separated by commas",
  });
  const field = textInput("field", {...NAME, required: true, placeholder: "temperature"});
  const type = select("type", Object.entries(TYPES).map(([name, {label}]) => [name, label]));
  const value = textInput("value", {required: true, placeholder: "21.5"});
  const time = h("input", {name: "time", type: "datetime-local", step: "1"});
  const restrict = () => Object.assign(value, {pattern: TYPES[type.value].pattern, title: TYPES[type.value].title});
  type.addEventListener("change", restrict);
  restrict();
  const ms = () => instantOf(time.valueAsNumber);
  const pairs = () => tags.value.split(",").filter((pair) => pair.includes("=")).map((pair) => pair.split("="));
  const line = () => lineOf(measurement.value, pairs(), field.value, type.value, value.value, time.value && `${BigInt(ms()) * 1_000_000n}`);
  const form = makeForm({
    title: "Write a point", button: "Write point", statement: () => `INSERT ${measurement.value || field.value ? line() : "…"}`,
    fields: fieldRow({Measurement: measurement, "Tags (optional)": tags, Field: field, Type: type, Value: value, "Time (default: now)": time}),
    async submit(outcome) {
      if (field.value.trim() === "time") throw new Error('The field cannot be named "time". Choose another name.');
      const db = database.value;
      await write(db, line());
      const range = time.value ? {from: ms() - 1_800_000, to: ms() + 1_800_000} : {last: "1h"};
      put(outcome, notice("info", "The point was stored."), chartLink(db, "", measurement.value.trim(), field.value.trim(), range));
    },
  }, signal);
  // The outcome of the previous point must not appear to belong to this one.
  form.addEventListener("input", () => put(form.querySelector(".outcome")));
  return form;
}
