/** Presents the values of system tables. */

import {addressOf} from "../address.js";
import {escaped, h} from "../dom.js";
import {timeText} from "../format.js";

/** Spells out control characters, which would be invisible or would reorder the text around them. */
export function visible(text) {
  return (text ?? "").replace(/[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\ufeff]/gu, escaped);
}

export function link(text, view, params) {
  return h("a", {href: addressOf(view, params)}, visible(text));
}

/** Formats an SQL timestamp in whole seconds. */
export function moment(text) {
  return timeText(new Date(text).setUTCMilliseconds(0));
}

/** Returns the sum of a column, or null if all of its values are unknown. */
export function sum(rows, key) {
  return rows.reduce((total, row) => (row[key] === null ? total : total + Number(row[key])), rows.length ? null : 0);
}

/** Returns a tile with the sum of each column. */
export function totals(rows, columns) {
  return columns.map(({key, label, format}) => h("div", {class: "card"}, h("dt", {}, label), h("dd", {}, format(sum(rows, key)))));
}
