/** Previews the start of a result as CSV, and downloads the complete result. */

import {copyButton, h, notice, put} from "../dom.js";
import {partOf} from "../repeat.js";
import {sendQuery} from "../server.js";

const PREVIEW_CHARS = 20_000;
// The server escapes strings that a spreadsheet would evaluate, in the copied text and in the saved file.
const CSV = {accept: "text/csv", escape_formulas: "true"};
const WARNING_HEADER = "X-DSDB-Warning";

/** Returns the first lines, with buttons for the whole response. `showWarnings` gets the warnings of each response. */
export async function csvView(text, {signal, ...params}, showWarnings) {
  const reading = partOf(signal);
  const response = await sendQuery(text, {...params, ...CSV, signal: reading.signal});
  showWarnings([response.headers.get(WARNING_HEADER)]);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let shown = "";
  let isWhole = false;
  while (shown.length < PREVIEW_CHARS && !isWhole) {
    const {done, value} = await reader.read();
    isWhole = done;
    shown += value ?? "";
  }
  if (!isWhole) reading.abort();
  isWhole &&= shown.length <= PREVIEW_CHARS;
  const preview = isWhole ? shown : shown.slice(0, shown.lastIndexOf("\n", PREVIEW_CHARS) + 1);
  const problem = h("div", {});
  const save = h("button", {type: "button", class: "primary", onclick: async () => {
    save.disabled = true;
    try {
      const whole = await sendQuery(text, {...params, read_only: "true", ...CSV, signal});
      showWarnings([whole.headers.get(WARNING_HEADER)]);
      const url = URL.createObjectURL(await whole.blob());
      h("a", {href: url, download: "dsdb.csv"}).click();
      setTimeout(() => URL.revokeObjectURL(url), 60_000);
    } catch (error) {
      if (error.name !== "AbortError") put(problem, notice("error", error.message));
    }
    save.disabled = false;
  }}, "Download CSV");
  return h("div", {}, h("div", {class: "row"}, save, copyButton(() => preview, isWhole ? "Copy" : "Copy these lines"),
    !isWhole && h("span", {class: "hint"}, "Preview:")), problem,
  h("pre", {class: "scroll csv", tabindex: "0", "aria-label": "CSV"}, preview || "no rows"));
}
