/** The Explore view, which shows query results as a chart, a table or CSV. The query is stored in the URL. */

import {noteAddress} from "../address.js";
import {h, notice, put} from "../dom.js";
import {partOf, repeat} from "../repeat.js";
import {makeAnswer} from "./answer.js";
import {makeEditor, readHistory} from "./editor.js";
import {fieldQuery, hasRange, withTag} from "./influxql.js";
import {makeNames} from "./names.js";
import {makeRangeBar, rangeOf} from "./range.js";
import {makeSchema} from "./schema.js";

const HINT = "Use $timeFilter in the WHERE clause to apply the time range above.";

export async function show(root, params, signal) {
  const state = {
    db: params.db ?? "", q: params.q ?? "", as: params.as ?? "curves", live: params.live ?? "", range: rangeOf(params),
    zoom: null,
  };
  const names = makeNames(signal);
  const hint = h("p", {class: "hint"});
  const loadNames = async () => {
    names.forget();
    state.db = await schema.load();
  };
  const answer = makeAnswer({
    names: loadNames,
    view: (as) => change({as}, false),
    range: (range) => (hasRange(state.q) ? change({range, zoom: null}) : change({zoom: [range.from, range.to]}, false)),
  }, signal);
  const editor = makeEditor(names, () => state.db, (q) => change({q, zoom: null}, true, true));
  const bar = makeRangeBar((range) => change({range, zoom: null}), (live) => change({live}, false));
  const schema = makeSchema(names, state.db, {
    database: (db) => { state.db = db; note(false); },
    field: (policy, measurement, field) => write(fieldQuery(policy, measurement, field)),
    value: (tag, value) => {
      const q = withTag(editor.text(), tag, value);
      if (q) write(q);
    },
  });
  const history = h("select", {"aria-label": "Query history", onchange: () => {
    if (history.value) write(history.value);
  }});
  let live = partOf(signal);

  function write(q) {
    editor.write(q);
    change({q, zoom: null});
  }

  /**
   * Updates the state and reruns the query. `isStep` adds a browser history entry. `mayChange` means that the user
   * explicitly ran the query, so it may make changes.
   */
  function change(next, isStep = true, mayChange = false) {
    Object.assign(state, next);
    note(isStep);
    run(mayChange);
  }

  function note(isStep) {
    const {db, q, as, range} = state;
    noteAddress("explore", {db, q, ...range, as: as === "curves" ? "" : as, live: state.live}, isStep);
  }

  function run(mayChange = false) {
    live.abort();
    live = partOf(signal);
    bar.show(state.range, state.live);
    fillHistory();
    hint.textContent = !state.q || hasRange(state.q) ? "" : HINT;
    if (!state.q) return;
    if (state.live) repeat(live.signal, Number(state.live), () => answer.run(state));
    else answer.run(state, mayChange);
  }

  function fillHistory() {
    const texts = readHistory().map((text) => h("option", {value: text}, text.slice(0, 120)));
    put(history, h("option", {value: ""}, "History"), texts);
  }

  put(root, h("h1", {class: "offscreen"}, "Explore"), h("div", {class: "explore"}, schema.element, h("div", {class: "work"},
    h("section", {class: "card", "aria-label": "Query"}, editor.element,
      h("div", {class: "row"}, h("button", {type: "button", class: "primary", onclick: editor.run, title: "Enter"}, "Run"),
        bar.element, history), hint),
    answer.element)));
  document.addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.ctrlKey || event.target.closest("input, textarea, select")) return;
    event.preventDefault();
    schema.search.focus();
  }, {signal});

  if (state.q) editor.write(state.q);
  run();
  try {
    state.db = await schema.load();
  } catch (error) {
    if (error.name !== "AbortError") put(schema.element, notice("error", error.message));
  }
}
