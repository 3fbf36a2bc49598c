/** The query editor, with completion, history and keyboard shortcuts. */

import {h, put} from "../dom.js";
import {holdsSecret} from "../passwords.js";
import {counted} from "../format.js";
import {LANGUAGES} from "./languages/languages.js";

const MOST_KEPT = 50;
const MOST_LINES = 12;
const LETTER_PX = 8.2;

/**
 * Creates the editor. `names` supplies schema names, `state` has the current `lang`, `db` and `rp`, and `onRun(text)`
 * is called to run a query.
 */
export function makeEditor(names, state, onRun) {
  const list = h("ul", {id: "completions", role: "listbox", "aria-label": "Completions", hidden: true});
  const box = h("textarea", {
    rows: "2", spellcheck: "false", autocapitalize: "off", autocomplete: "off", "aria-label": "Query",
    "aria-autocomplete": "list", "aria-controls": "completions",
  });
  const spoken = h("p", {class: "offscreen", role: "status"});
  const element = h("div", {class: "editor"}, box, list, spoken);
  let offered = [];
  let word = "";
  let active = -1;
  let asked = 0;
  let past = -1;

  async function offer() {
    const mine = ++asked;
    const found = await LANGUAGES[state.lang].complete(box.value, box.selectionStart, names, state);
    if (mine !== asked || document.activeElement !== box) return;
    ({word, offered} = found);
    active = -1;
    fillList();
  }

  function fillList() {
    const isOpen = offered.length > 0;
    list.hidden = !isOpen;
    spoken.textContent = isOpen ? counted(offered.length, "completion") : "";
    put(list, offered.map(({label}, number) => h("li", {
      id: `completion-${number}`, role: "option", "aria-selected": String(number === active),
      onpointerdown: (event) => { event.preventDefault(); accept(number); },
    }, label)));
    if (active >= 0) box.setAttribute("aria-activedescendant", `completion-${active}`);
    else box.removeAttribute("aria-activedescendant");
  }

  function close() {
    asked += 1;
    offered = [];
    active = -1;
    fillList();
  }

  function accept(number) {
    const cursor = box.selectionStart;
    const {text} = offered[number];
    // Do not duplicate a closing quote that already follows the cursor.
    const rest = box.value.slice(cursor).replace(/^["']/, (quote) => (text.endsWith(quote) ? "" : quote));
    box.setRangeText(text, cursor - word.length, box.value.length - rest.length, "end");
    close();
    fit();
  }

  function run() {
    close();
    past = -1;
    remember(state.lang, box.value.trim());
    onRun(box.value.trim());
  }

  function fit() {
    const rowsOf = (line) => Math.ceil((line.length * LETTER_PX) / (box.clientWidth || 800)) || 1;
    box.rows = Math.min(Math.max(box.value.split("\n").reduce((sum, line) => sum + rowsOf(line), 0), 2), MOST_LINES);
  }

  function goBack(step) {
    const texts = readHistory(state.lang);
    past = Math.min(Math.max(past + step, 0), texts.length - 1);
    if (texts[past] !== undefined) box.value = texts[past];
    fit();
  }

  box.addEventListener("input", () => { fit(); offer(); });
  box.addEventListener("blur", close);
  box.addEventListener("keydown", (event) => {
    // Enter also confirms input method composition, as in Japanese.
    if (event.isComposing) return;
    const isOpen = offered.length > 0;
    if (event.altKey && event.key === "ArrowUp") goBack(1);
    else if (event.altKey && event.key === "ArrowDown") goBack(-1);
    else if (isOpen && (event.key === "ArrowDown" || event.key === "ArrowUp")) {
      active = (active + (event.key === "ArrowDown" ? 1 : -1) + offered.length) % offered.length;
      fillList();
    } else if (isOpen && event.key === "Tab" && !event.shiftKey) accept(Math.max(active, 0));
    else if (event.key === "Enter" && active >= 0) accept(active);
    else if (event.key === "Enter" && !event.shiftKey) run();
    else if (isOpen && event.key === "Escape") close();
    else if (event.ctrlKey && event.key === " ") offer();
    else return;
    event.preventDefault();
  });

  return {
    element, run,
    focus: () => box.focus(),
    text: () => box.value.trim(),
    /** Adapts the editor to the current language. */
    showLanguage() {
      box.placeholder = LANGUAGES[state.lang].placeholder;
      past = -1;
    },
    /** Sets the editor's text and adds it to the history. */
    write(text) {
      box.value = text;
      remember(state.lang, text);
      fit();
    },
  };
}

function historyKey(lang) {
  return lang === "influxql" ? "dsdb.queries" : `dsdb.queries.${lang}`;
}

/** Returns the query history of a language, newest first. */
export function readHistory(lang) {
  try {
    const stored = JSON.parse(localStorage.getItem(historyKey(lang))) ?? [];
    // Earlier releases stored URLs with passwords.
    const texts = stored.filter((text) => !holdsSecret(text));
    if (texts.length < stored.length) localStorage.setItem(historyKey(lang), JSON.stringify(texts));
    return texts;
  } catch {
    return [];
  }
}

function remember(lang, text) {
  if (!text || /password/i.test(text) || holdsSecret(text)) return;
  const texts = [text, ...readHistory(lang).filter((one) => one !== text)];
  try {
    localStorage.setItem(historyKey(lang), JSON.stringify(texts.slice(0, MOST_KEPT)));
  } catch {
    // A full storage must not prevent the query from running.
  }
}
