/** The query editor, with completion, history and keyboard shortcuts. */

import {h, put} from "../dom.js";
import {counted} from "../format.js";
import {candidates, wordAt} from "./completion.js";

const HISTORY = "dsdb.queries";
const MOST_KEPT = 50;
const MOST_NAMES = 50;
const MOST_LINES = 12;
const LETTER_PX = 8.2;

/** Creates the editor. `names` and `database()` supply schema names, and `onRun(text)` is called to run a query. */
export function makeEditor(names, database, onRun) {
  const list = h("ul", {id: "completions", role: "listbox", "aria-label": "Completions", hidden: true});
  const box = h("textarea", {
    rows: "2", spellcheck: "false", autocapitalize: "off", autocomplete: "off", "aria-label": "Query",
    "aria-autocomplete": "list", "aria-controls": "completions",
    placeholder: 'SELECT "field" FROM "measurement" WHERE $timeFilter',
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
    const place = wordAt(box.value, box.selectionStart);
    let stored = [];
    try {
      stored = await storedNames(place);
    } catch {
      // Completion is optional, and running the query will report any error.
    }
    if (mine !== asked || document.activeElement !== box) return;
    offered = candidates(place, stored);
    ({word} = place);
    active = -1;
    fillList();
  }

  async function storedNames({kind, word: typed, measurement, tag}) {
    const [chosen, text] = [database(), typed.replace(/^["']/, "")];
    if (kind === "database") return names.databases();
    if (!chosen) return [];
    if (kind === "measurement") return names.measurements(chosen, text, MOST_NAMES);
    if (!measurement) return [];
    if (kind === "value") return names.values(chosen, measurement, tag, MOST_NAMES);
    if (kind === "tag") return names.tags(chosen, measurement);
    if (kind !== "name") return [];
    const [fields, tags] = await Promise.all([names.fields(chosen, measurement), names.tags(chosen, measurement)]);
    return [...fields.map((field) => field.fieldKey), ...tags];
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
    remember(box.value.trim());
    onRun(box.value.trim());
  }

  function fit() {
    const wrapped = Math.ceil((box.value.length * LETTER_PX) / (box.clientWidth || 800));
    box.rows = Math.min(Math.max(box.value.split("\n").length, wrapped, 2), MOST_LINES);
  }

  function goBack(step) {
    const texts = readHistory();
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
    text: () => box.value.trim(),
    /** Sets the editor's text and adds it to the history. */
    write(text) {
      box.value = text;
      remember(text);
      fit();
    },
  };
}

/** Returns the query history, newest first. */
export function readHistory() {
  try {
    return JSON.parse(localStorage.getItem(HISTORY)) ?? [];
  } catch {
    return [];
  }
}

function remember(text) {
  if (!text || /password/i.test(text)) return;
  const texts = [text, ...readHistory().filter((one) => one !== text)];
  localStorage.setItem(HISTORY, JSON.stringify(texts.slice(0, MOST_KEPT)));
}
