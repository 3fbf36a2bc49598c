/** Explains what to do about a tag that creates very many series. */

import {h, notice} from "../dom.js";
import {wholeNumber} from "../format.js";
import {identifier} from "../quoting.js";
import {link, visible} from "./cells.js";

const MANY_VALUES = 1000;
/** A tag that identifies a source has many points for each of its values. */
const FEW_POINTS_PER_VALUE = 10;
const ALWAYS_MANY_VALUES = 100_000;

/** Returns a notice about the worst tag, or false. The arguments are rows of `system.tags` and `system.storage`. */
export function runawayNotice(tags, storage) {
  const pointsOf = (tag) => storage.filter((row) => row.database === tag.database && row.measurement === tag.measurement)
    .reduce((sum, row) => sum + Number(row.points), 0);
  const worst = tags.filter(({value_count: count}) => count >= MANY_VALUES).sort((one, other) => other.value_count - one.value_count)
    .find((tag) => tag.value_count >= ALWAYS_MANY_VALUES || pointsOf(tag) < tag.value_count * FEW_POINTS_PER_VALUE);
  if (!worst) return false;
  const {database: db, measurement, tag} = worst;
  const q = `EXPLAIN DROP SERIES FROM ${identifier(measurement)} WHERE ${identifier(tag)} != ''`;
  return notice("warning",
    h("p", {}, "The tag ", h("b", {}, visible(tag)), ` of ${visible(measurement)} has about ${wholeNumber(worst.value_count)} values. `,
      "Each value creates a series, which costs memory and slows queries. If the tag is an ID or a measured value:"),
    h("ol", {},
      h("li", {}, "Change the client so that it sends the value as a field with a new name, or omits it. In Telegraf, use the converter processor or tagexclude; in Prometheus, write_relabel_configs."),
      h("li", {}, "The old series leave memory when their shard group ends, and the disk when they expire. See the ",
        link("retention settings", "settings", {db}), "."),
      h("li", {}, "If you no longer need their points, ", link("preview their deletion", "explore", {lang: "influxql", db, q, as: "table"}),
        ", and then run that statement without EXPLAIN.")));
}
