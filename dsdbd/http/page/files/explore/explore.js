/** The Explore view, which shows query results as a chart, a table or CSV. The query is stored in the URL. */

import {noteAddress} from "../address.js";
import {h, notice, put} from "../dom.js";
import {select} from "../forms.js";
import {partOf, repeat} from "../repeat.js";
import {holdsSecret} from "../passwords.js";
import {makeAnswer} from "./answer.js";
import {toggled} from "./conditions.js";
import {makeEditor, readHistory} from "./editor.js";
import {fieldOf, intervalOf} from "./influxql.js";
import {languageOf, LANGUAGES, rememberLanguage} from "./languages/languages.js";
import {makeNames} from "./names.js";
import {makeRangeBar, rangeOf} from "./range.js";
import {makeSchema} from "./schema.js";

const AGGREGATES = [["", "raw points"], ["mean", "mean"], ["min", "minimum"], ["max", "maximum"], ["sum", "sum"], ["count", "count"]];

export async function show(root, params, signal) {
  const state = {
    lang: languageOf(params), db: params.db ?? "", rp: params.rp ?? "", q: params.q ?? "",
    as: ["table", "csv"].includes(params.as) ? params.as : "curves",
    live: /^[1-9]\d{0,4}$/.test(params.live) ? params.live : "", range: rangeOf(params), zoom: null,
  };
  const language = () => LANGUAGES[state.lang];
  const hasRange = () => language().hasRange(state.q);
  const names = makeNames(signal);
  const hint = h("p", {class: "hint"});
  const loadNames = async () => {
    names.forget();
    state.db = await schema.load(state.db);
    if (!signal.aborted) note(false);
  };
  const aggregate = select("aggregate", AGGREGATES);
  const interval = h("span", {class: "hint"});
  const aggregating = h("label", {class: "aggregate"}, "Aggregate ", aggregate, interval);
  aggregate.addEventListener("change", () => {
    if (isPicked(state.q)) picked.aggregate = aggregate.value;
    write(language().aggregateOf(state.q).withName(aggregate.value));
  });
  const answer = makeAnswer({
    names: loadNames,
    query: write,
    cancel() {
      // A refresh would start the query again.
      live.abort();
      state.live = "";
      note(false);
      bar.show(state.range, state.live);
      editor.focus();
    },
    view: (as) => change({as}, false),
    range: (range) => (hasRange() ? change({range, zoom: null}) : change({zoom: [range.from, range.to]}, false)),
  }, aggregating, signal);
  const editor = makeEditor(names, state, (q) => change({q, zoom: null}, true, true));
  const bar = makeRangeBar((range) => change({range, zoom: null}), (live) => change({live}, false));
  const schema = makeSchema(names, state, {
    database: (db) => change({db, rp: ""}, false),
    policy(rp) {
      state.rp = rp;
      if (language().usesPolicy) change({});
    },
    field(...field) {
      picked = {field, toggles: []};
      write(pickedQuery(language()));
    },
    value(field, tag, value) {
      const [, measurement] = field;
      const filter = language().tagFilter(editor.text(), tag, measurement);
      // If the query does not read this measurement, start with one that does.
      if (!filter || (isPicked(editor.text()) && picked.field[1] !== measurement)) picked = {field, toggles: []};
      else if (!isPicked(editor.text())) return write(toggled(filter, value));
      picked.toggles.push([tag, value]);
      return write(pickedQuery(language()));
    },
    selected: (measurement, tag) => language().tagFilter(state.q, tag, measurement)?.values ?? [],
  });
  const history = h("select", {"aria-label": "Query history", onchange: () => {
    if (history.value) write(history.value);
  }});
  const choice = h("div", {class: "choice", role: "group", "aria-label": "Query language"},
    Object.entries(LANGUAGES).map(([name, {label}]) =>
      h("button", {type: "button", "data-lang": name, onclick: () => switchTo(name)}, label)));
  let live = null;
  /** The last selection in the tree: the arguments of `fieldQuery`, and the tag values and aggregate chosen since. */
  let picked = null;
  const adopting = state.lang === "influxql" && adopt(state.q).catch(() => {});
  const isPicked = (text) => picked && text === pickedQuery(language());

  function pickedQuery({fieldQuery, aggregateOf, tagFilter}) {
    const plain = fieldQuery(...picked.field);
    const own = picked.aggregate !== undefined && aggregateOf(plain);
    return picked.toggles.reduce((text, [tag, value]) => {
      const filter = tagFilter(text, tag, picked.field[1]);
      return filter ? toggled(filter, value) : text;
    }, own ? own.withName(picked.aggregate) : plain);
  }

  /** Treats a chart from a link as if its field had been selected in the tree, so that it can be translated. */
  async function adopt(text) {
    const {policy, measurement, fieldKey} = fieldOf(text) ?? {};
    if (!measurement) return;
    const [fields, tags] = await Promise.all([names.fields(state.db, measurement, policy), names.tags(state.db, measurement)]);
    const field = fields.find((one) => one.fieldKey === fieldKey);
    if (!field || picked) return;
    picked = {field: [policy, measurement, field, tags], toggles: [], aggregate: LANGUAGES.influxql.aggregateOf(text).name || undefined};
  }

  /** Switches the language. A query from the tree is translated; any other text remains in the editor without running. */
  async function switchTo(lang) {
    rememberLanguage(lang);
    await adopting;
    if (lang === state.lang) return;
    const translates = isPicked(editor.text());
    state.lang = lang;
    showLanguage();
    if (translates) write(pickedQuery(language()));
    else change({q: "", zoom: null});
  }

  function showLanguage() {
    for (const button of choice.children) button.setAttribute("aria-pressed", String(button.dataset.lang === state.lang));
    editor.showLanguage();
  }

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
    const {lang, db, rp, q, as, range} = state;
    noteAddress("explore", {
      lang: lang === "influxql" && q && !holdsSecret(q) ? "" : lang, db, rp: language().usesPolicy ? rp : "", q, ...range,
      as: as === "curves" ? "" : as, live: state.live,
    }, isStep);
  }

  function run(mayChange = false) {
    live?.abort();
    const refreshing = live = partOf(signal);
    bar.show(state.range, state.live);
    fillHistory();
    schema.showSelected();
    const current = language().aggregateOf(state.q);
    aggregating.hidden = !current;
    aggregate.value = current?.name;
    aggregate.options[0].text = language().unaggregated ?? AGGREGATES[0][1];
    put(interval, current?.name && ` per ${intervalOf(state.range)}`);
    schema.fold(Boolean(state.q));
    if (!state.q) {
      hint.textContent = mayChange ? "Type a query, or select a measurement." : "";
      answer.hide();
      return;
    }
    hint.textContent = hasRange() ? "" : language().hint(state.q);
    const influxql = state.lang === "influxql" ? state.q : isPicked(state.q) ? pickedQuery(LANGUAGES.influxql) : "";
    const work = async () => {
      const makesChanges = answer.run({...state, influxql}, mayChange);
      // Only the first run is the user's. A change is not refreshed, so that its outcome remains visible.
      mayChange = false;
      if (await makesChanges) refreshing.abort();
    };
    if (state.live) repeat(refreshing.signal, Number(state.live), work);
    else work();
  }

  function fillHistory() {
    const texts = readHistory(state.lang).map((text) => h("option", {value: text}, text.slice(0, 120)));
    put(history, h("option", {value: ""}, "History"), texts);
  }

  put(root, h("h1", {class: "offscreen"}, "Explore"), h("div", {class: "explore"}, schema.element, h("div", {class: "work"},
    h("section", {class: "card", "aria-label": "Query"}, h("div", {class: "row languages"}, choice, history), editor.element,
      h("div", {class: "row"}, h("button", {type: "button", class: "primary", onclick: editor.run, title: "Enter"}, "Run"),
        answer.cancelButton, bar.element), hint),
    answer.element)));
  document.addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.ctrlKey || event.target.closest("input, textarea, select")) return;
    event.preventDefault();
    schema.fold(false);
    schema.search.focus();
  }, {signal});
  document.addEventListener("timezone", () => bar.show(state.range, state.live), {signal});

  showLanguage();
  if (holdsSecret(state.q)) note(false);
  if (state.q) editor.write(state.q);
  // A query without a database waits for the tree to select one.
  if (state.db || !state.q) run();
  try {
    state.db = await schema.load(state.db);
  } catch (error) {
    if (error.name !== "AbortError") schema.showError(error);
  }
  if (!live && !signal.aborted) change({}, false);
}
