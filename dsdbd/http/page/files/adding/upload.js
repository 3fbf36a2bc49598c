/** The form that previews and imports a file, which the node passes to `dsdb import`. */

import {addressOf} from "../address.js";
import {secondsOf} from "../databases/period.js";
import {h, notice, put} from "../dom.js";
import {source} from "../explore/influxql.js";
import {bytes, timeText} from "../format.js";
import {fieldRow, makeForm, textInput} from "../forms.js";
import {identifier, shellWord} from "../quoting.js";
import {rows, send} from "../server.js";
import {chartLink} from "./charts.js";
import {FLAGS, readReport, SWITCHES} from "./report.js";

const COMMON_FLAGS = 3;
const EXAMPLES = {measurement: "the file's name", tags: "such as room,floor", timezone: "UTC"};

/** `database` is the control that selects the database. */
export function uploadForm(database, maxBytes, signal) {
  const file = h("input", {name: "file", type: "file", required: true, onchange: () => form.requestSubmit()});
  const inputs = Object.fromEntries([
    ...Object.keys(FLAGS).map((flag) => [flag, textInput(`-${flag}`, {placeholder: EXAMPLES[flag]})]),
    ...Object.keys(SWITCHES).map((flag) => [flag, h("input", {name: `-${flag}`, type: "checkbox"})]),
  ]);
  const labelled = (entries) => fieldRow(Object.fromEntries(entries.map(([flag, label]) => [`${label} (-${flag})`, inputs[flag]])));
  const name = () => file.files[0]?.name.replace(/^[-~.\s]+/, "").replace(/[\\/\p{Cc}]/gu, "_") ?? "FILE";
  const flags = () => Object.entries({database, ...inputs})
    .map(([flag, input]) => [flag, input.type === "checkbox" ? input.checked && "true" : input.value]).filter(([, value]) => value);
  const statement = () => ["dsdb import", ...flags().map(([flag, value]) =>
    (flag in SWITCHES ? `-${flag}` : `-${flag} ${shellWord(value)}`)), shellWord(name())].join(" ");

  async function run(...more) {
    const [body] = file.files;
    if (body.size > maxBytes) {
      throw new Error(`The file has ${bytes(body.size)}, but the limit is ${bytes(maxBytes)}. Compress it with gzip, or run the command above.`);
    }
    // Otherwise, a file that has changed on disk would look like an unreachable node.
    await body.slice(0, 1).arrayBuffer().catch(() => {
      throw new Error("The file has changed or cannot be read. Choose it again.");
    });
    const path = `import?${new URLSearchParams([["name", name()], ...flags(), ...more])}`;
    const {complete, report} = await (await send(path, {method: "POST", body, signal})).json();
    return {complete, ...readReport(report)};
  }

  function adviceButton([flag, value]) {
    return h("button", {type: "button", onclick: () => {
      Object.assign(inputs[flag], flag in SWITCHES ? {checked: true} : {value});
      inputs[flag].closest("details")?.setAttribute("open", "");
      form.dispatchEvent(new Event("change"));
      form.requestSubmit();
    }}, `Use -${flag} ${value}`.trim());
  }

  async function preview(outcome) {
    put(outcome, notice("info", "Reading the file. Nothing is written yet."));
    const found = previewed = await run(["dry-run", "true"]);
    const importButton = h("button", {type: "button", class: "primary", onclick: () => {
      isConfirmed = true;
      form.requestSubmit();
    }}, found.complete ? "Import" : "Import the valid rows");
    put(outcome, reportOf(found, found.range ? "warning" : "error"), found.range && await retentionNotice(found.range),
      found.range && h("p", {class: "hint"}, "A point replaces a stored value that has the same measurement, tags, field and time."),
      h("div", {class: "row"}, found.range && importButton, found.advice.map(adviceButton)));
  }

  /** The importer's preview does not know that the node rejects points that have already expired. */
  async function retentionNotice({from, to}) {
    const db = database.value;
    const policies = await rows(`SHOW RETENTION POLICIES ON ${identifier(db)}`, {signal});
    const policy = policies.find((one) => (inputs.policy.value ? one.name === inputs.policy.value : one.default));
    const kept_s = secondsOf(policy?.duration ?? "");
    const oldest = Math.round(Date.now() / 1000 - kept_s) * 1000;
    return kept_s > 0 && from < oldest && notice("warning",
      `${to < oldest ? "All" : "Some"} of these points will be rejected, because the database keeps only points after ${timeText(oldest)}. `,
      h("a", {href: addressOf("settings", {db})}, "Change its retention"));
  }

  async function store(outcome) {
    const [db, policy, {measurement, range}] = [database.value, inputs.policy.value, previewed];
    put(outcome, notice("info", "Importing. This continues if you leave the page."));
    put(outcome, reportOf(await run(), "error"));
    const fields = await rows(`SHOW FIELD KEYS FROM ${source(policy, measurement)}`, {db, signal}).catch(() => []);
    const field = fields.find(({fieldType}) => fieldType === "float") ?? fields.find(({fieldType}) => fieldType !== "string") ?? fields[0];
    if (field) outcome.append(chartLink(db, policy, measurement, field.fieldKey, range));
  }

  let previewed = null;
  let isConfirmed = false;
  const form = makeForm({
    title: "Upload a file", button: "Preview", statement,
    fields: [
      h("p", {class: "hint"}, `CSV, Excel, JSON, Parquet or line protocol, up to ${bytes(maxBytes)}. Text can be compressed with gzip. `,
        "Tag columns identify the source of a row, such as a room; the other columns become fields."),
      fieldRow({File: file}), labelled(Object.entries(FLAGS).slice(0, COMMON_FLAGS)),
      h("details", {}, h("summary", {}, "More options"), labelled([...Object.entries(FLAGS).slice(COMMON_FLAGS), ...Object.entries(SWITCHES)])),
    ],
    submit(outcome) {
      const step = isConfirmed ? store : preview;
      isConfirmed = false;
      return step(outcome);
    },
  }, signal);
  // A preview is valid only for the options with which it was made.
  const forget = () => put(form.querySelector(".outcome"));
  form.addEventListener("input", forget);
  database.addEventListener("change", forget);
  return form;
}

/** `severity` is the kind of notice for an incomplete import. */
function reportOf({complete, text, summary, range}, severity) {
  const details = text.slice(0, -summary.length).trimEnd();
  // An error without a summary can have several lines.
  if (!range && !/ read: /.test(summary)) return notice("error", h("span", {class: "lines"}, text));
  return [details && h("pre", {class: "statement output", tabindex: "0", "aria-label": "Report"}, details), notice(complete ? "info" : severity, summary)];
}
