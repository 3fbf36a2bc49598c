/** The Settings view of a database: the retention, size limit and downsampling of each of its retention policies. */

import {addressOf} from "../address.js";
import {h, notice, put} from "../dom.js";
import {confirmed, fieldRow, makeForm, select} from "../forms.js";
import {identifier} from "../quoting.js";
import {query, rows, warningsOf} from "../server.js";
import {makePeriod, secondsOf} from "./period.js";
import {policyPreview} from "./preview.js";

const DAY_S = 86_400;

export async function show(root, {db = ""}, signal) {
  const read = () => rows(`SHOW RETENTION POLICIES ON ${identifier(db)}`, {signal});
  try {
    await query("SHOW USERS", {signal});
  } catch (error) {
    if (error.status !== 403) throw error;
    put(root, h("h1", {}, `Settings of ${db}`), notice("info", "Only an administrator can change these settings."));
    return;
  }
  const policies = await read();

  /** `clause()` returns the end of the statement, and `deletes()` whether it can delete data. */
  function formOf(policy, {title, hint, fields, clause, deletes}) {
    const statement = () => `ALTER RETENTION POLICY ${identifier(policy.name)} ON ${identifier(db)} ${clause()}`;
    return makeForm({
      title, fields: [h("p", {class: "hint"}, hint), fieldRow(fields)], button: `Change ${title.toLowerCase()}`, statement,
      async submit(outcome) {
        const text = statement();
        if (deletes()) {
          put(outcome, notice("info", "Preparing the preview. Nothing has been changed yet."));
          if (!await confirmed(outcome, await policyPreview(text, signal), "Apply")) return;
        }
        const [result] = await query(text, {signal});
        Object.assign(policy, (await read()).find(({name}) => name === policy.name));
        put(outcome, notice("info", "The change was applied."), warningsOf(result).map((one) => notice("warning", one)));
      },
    }, signal);
  }

  put(root, h("h1", {}, `Settings of ${db}`),
    h("p", {}, h("a", {href: addressOf("explore", {db})}, "Explore"), " · ", h("a", {href: addressOf("add", {db})}, "Add data")),
    policies.map((policy) => h("section", {class: "policy", "aria-label": policy.name},
      policies.length > 1 && h("h2", {}, `Retention policy ${policy.name}${policy.default ? " (default)" : ""}`),
      h("div", {class: "cards"}, [retention, sizeLimit, downsampling].map((setting) => formOf(policy, setting(policy)))))),
    !policies.length && notice("info", "This database has no retention policy."));
}

function retention(policy) {
  const period = makePeriod("Retention", secondsOf(policy.duration), "hdy", "forever");
  return {
    title: "Retention", hint: "Older points are deleted, and cannot be written.", fields: {"Keep points": period.element},
    deletes: () => period.seconds() > 0,
    clause() {
      const [wanted_s, shard_s] = [period.seconds(), secondsOf(policy.shardGroupDuration)];
      const [usual_s, usual] = usualShardDuration(wanted_s);
      // The default shard duration follows the retention period. Another one is kept if it fits.
      const follows = shard_s === usualShardDuration(secondsOf(policy.duration))[0] || shard_s > (wanted_s || Infinity);
      return `DURATION ${wanted_s ? period.text() : "INF"}${follows && usual_s !== shard_s ? ` SHARD DURATION ${usual}` : ""}`;
    },
  };
}

/** Returns the shard duration that CREATE DATABASE chooses, in seconds and as text. */
function usualShardDuration(retention_s) {
  if (!retention_s || retention_s >= 180 * DAY_S) return [7 * DAY_S, "7d"];
  return retention_s >= 2 * DAY_S ? [DAY_S, "1d"] : [3600, "1h"];
}

function sizeLimit({maxSize}) {
  const [, number = "10", own = ""] = /^([\d.]+)\s*(\w+)$/.exec(maxSize ?? "") ?? [];
  const count = h("input", {name: "size", type: "number", step: "any", required: true, value: number, "aria-label": "Size"});
  const unit = select("size unit", [["", "no limit"], ...new Set(["MB", "GB", "TB", own].filter(Boolean))], own);
  unit.setAttribute("aria-label", "Size: unit");
  const update = () => { Object.assign(count, {hidden: !unit.value, disabled: !unit.value, min: unit.value === "MB" ? 1 : 0.001}); };
  unit.addEventListener("change", update);
  update();
  return {
    title: "Size limit", hint: "Above this size, the oldest points are deleted. Replicas count once.",
    fields: {"Keep at most": h("span", {class: "period"}, count, unit)},
    deletes: () => Boolean(unit.value),
    clause: () => `MAX SIZE ${unit.value ? Number(count.value) + unit.value : "OFF"}`,
  };
}

function downsampling({downsampleTo, downsampleAfter, downsampleExcept}) {
  const age = makePeriod("Age", secondsOf(downsampleAfter ?? ""), "hdy", "never");
  const interval = makePeriod("Interval", secondsOf(downsampleTo ?? "") || 3600, "mhd");
  return {
    title: "Downsampling",
    hint: ["Old points are replaced with summaries, which keep their mean, minimum, maximum, sum and count.",
      downsampleExcept && ` These measurements are exempt: ${downsampleExcept}.`],
    fields: {"Summarize after": age.element, "One summary per": interval.element},
    deletes: () => age.seconds() > 0,
    clause: () => (age.seconds() ? `DOWNSAMPLE TO ${interval.text()} AFTER ${age.text()}` : "DOWNSAMPLE OFF"),
  };
}
