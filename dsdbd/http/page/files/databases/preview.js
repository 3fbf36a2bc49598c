/** Describes the data that a change of a retention policy would delete. */

import {h, notice} from "../dom.js";
import {bytes, counted, timeText} from "../format.js";
import {query, rowsOf, warningsOf} from "../server.js";

/** Explains an ALTER RETENTION POLICY statement, and returns the elements of the preview. Throws ServerError. */
export async function policyPreview(statement, signal) {
  const [result] = await query(`EXPLAIN ${statement}`, {signal});
  const found = rowsOf(result);
  const total = found.find(({series}) => series === "total");
  const groups = found.filter((row) => row !== total);
  const old = groups.length > 0 &&
    `before ${timeText(Date.parse(groups.at(-1).end_time))} (${counted(groups.length, "shard group")})`;
  const summary = "bytes_after" in total
    ? old && `Deletes ${bytes(total.bytes - total.bytes_after)} of ${bytes(total.bytes)}: all points ${old}.`
    : old && `Replaces the raw points ${old} with summaries, which reduces ${bytes(total.bytes)} to about ${bytes(total.estimated_bytes_after)}, counting all replicas.`;
  return [
    h("p", {}, h("b", {}, summary || "No stored points are affected yet."), " The rule also applies to points as they age."),
    [total.warning, ...warningsOf(result)].filter(Boolean).map((text) => notice("warning", text)),
  ];
}
