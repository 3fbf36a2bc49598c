/** Links to a chart of points that have just been stored. */

import {addressOf} from "../address.js";
import {h} from "../dom.js";
import {fieldQuery} from "../explore/influxql.js";

/** `range` is `{last}` or `{from, to}`, as in Explore. */
export function chartLink(db, policy, measurement, field, range) {
  return h("a", {class: "button", href: addressOf("explore", {db, q: fieldQuery(policy, measurement, field), ...range})}, "Show the chart");
}
