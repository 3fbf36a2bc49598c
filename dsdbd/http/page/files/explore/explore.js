/** The Explore view, which shows query results as a chart, a table or CSV. The query is stored in the URL. */

import {noteAddress} from "../address.js";
import {h, notice, put} from "../dom.js";
import {partOf, repeat} from "../repeat.js";
import {makeAnswer} from "./answer.js";
import {makeEditor, readHistory} from "./editor.js";
import {languageOf, LANGUAGES, rememberLanguage} from "./languages/languages.js";
import {makeNames} from "./names.js";
import {makeRangeBar, rangeOf} from "./range.js";
import {makeSchema} from "./schema.js";

export async function show(root, params, signal) {
  const state = {
    lang: languageOf(params), db: params.db ?? "", rp: params.rp ?? "", q: params.q ?? "", as: params.as ?? "curves",
    live: params.live ?? "", range: rangeOf(params), zoom: null,
  };
  const language = () => LANGUAGES[state.lang];
  const hasRange = () => language().hasRange(state.q);
  const names = makeNames(signal);
  const hint = h("p", {class: "hint"});
  const loadNames = async () => {
    names.forget();
    state.db = await schema.load();
  };
  const answer = makeAnswer({
    names: loadNames,
    view: (as) => change({as}, false),
    range: (range) => (hasRange() ? change({range, zoom: null}) : change({zoom: [range.from, range.to]}, false)),
  }, signal);
  const editor = makeEditor(names, state, (q) => change({q, zoom: null}, true, true));
  const bar = makeRangeBar((range) => change({range, zoom: null}), (live) => change({live}, false));
  const schema = makeSchema(names, state, {
    database: (db) => { Object.assign(state, {db, rp: ""}); note(false); },
    policy(rp) {
      state.rp = rp;
      if (state.lang === "promql") change({});
    },
    field(...field) {
      picked = field;
      write(language().fieldQuery(...field));
    },
    value: (tag, value) => {
      const q = language().withTag(editor.text(), tag, value);
      if (q) write(q);
    },
  });
  const history = h("select", {"aria-label": "Query history", onchange: () => {
    if (history.value) write(history.value);
  }});
  const choice = h("div", {class: "choice", role: "group", "aria-label": "Query language"},
    Object.entries(LANGUAGES).map(([name, {label}]) =>
      h("button", {type: "button", "data-lang": name, onclick: () => switchTo(name)}, label)));
  let live = partOf(signal);
  /** The arguments of `fieldQuery` for the field that was last selected in the tree. */
  let picked = null;

  /** Switches the language. A query from the tree is translated; any other text remains in the editor without running. */
  function switchTo(lang) {
    rememberLanguage(lang);
    if (lang === state.lang) return;
    const isPicked = picked && editor.text() === language().fieldQuery(...picked);
    state.lang = lang;
    showLanguage();
    if (isPicked) write(language().fieldQuery(...picked));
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
      lang: lang === "influxql" && q ? "" : lang, db, rp: lang === "promql" ? rp : "", q, ...range,
      as: as === "curves" ? "" : as, live: state.live,
    }, isStep);
  }

  function run(mayChange = false) {
    live.abort();
    live = partOf(signal);
    bar.show(state.range, state.live);
    fillHistory();
    hint.textContent = !state.q || hasRange() ? "" : language().hint;
    if (!state.q) answer.hide();
    else if (state.live) repeat(live.signal, Number(state.live), () => answer.run(state));
    else answer.run(state, mayChange);
  }

  function fillHistory() {
    const texts = readHistory(state.lang).map((text) => h("option", {value: text}, text.slice(0, 120)));
    put(history, h("option", {value: ""}, "History"), texts);
  }

  put(root, h("h1", {class: "offscreen"}, "Explore"), h("div", {class: "explore"}, schema.element, h("div", {class: "work"},
    h("section", {class: "card", "aria-label": "Query"}, h("div", {class: "row languages"}, choice, history), editor.element,
      h("div", {class: "row"}, h("button", {type: "button", class: "primary", onclick: editor.run, title: "Enter"}, "Run"),
        bar.element), hint),
    answer.element)));
  document.addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.ctrlKey || event.target.closest("input, textarea, select")) return;
    event.preventDefault();
    schema.search.focus();
  }, {signal});

  showLanguage();
  if (state.q) editor.write(state.q);
  // Only InfluxQL has useful statements without a database. The other languages wait for the tree to select one.
  const waits = state.q && !state.db && state.lang !== "influxql";
  if (!waits) run();
  try {
    state.db = await schema.load();
    if (waits) change({}, false);
  } catch (error) {
    if (error.name !== "AbortError") put(schema.element, notice("error", error.message));
  }
}
