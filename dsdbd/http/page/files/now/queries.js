/** The lists of running and of slow queries. */

import {h, put} from "../dom.js";
import {duration, timeText} from "../format.js";
import {identifier} from "../quoting.js";
import {renew} from "../renew.js";
import {query} from "../server.js";
import {inPlace} from "./activity.js";

/** A list that the user is interacting with can grow to this length before it is refreshed anyway. */
const MOST_HELD = 300;
const SLOW_SHOWN = 10;

/** Returns whether the user is hovering over an element, has the focus in it, or has selected text in it. */
function isHeld(element) {
  const selection = getSelection();
  return element.matches(":hover") || element.contains(document.activeElement)
    || (!selection.isCollapsed && selection.getRangeAt(0).intersectsNode(element));
}

/** Creates a query list that keeps its order while the user interacts with it. `fill(queries)` renders the content. */
function makeList(fill) {
  const element = h("div", {});
  let shown = [];
  return {
    element,
    update(queries) {
      shown = isHeld(element) && shown.length < MOST_HELD ? inPlace(shown, queries) : queries;
      renew(element, fill(shown));
    },
  };
}

/** Creates the list of running queries, each with a Kill button. `onEnd` is called after a kill request. */
export function makeRunningQueries(onEnd) {
  const answer = h("div", {"aria-live": "polite"});

  async function end({qid, node}) {
    try {
      await query(`KILL QUERY ${qid}${node ? ` ON ${identifier(node)}` : ""}`);
      put(answer);
    } catch (error) {
      put(answer, h("p", {class: "hint"}, `Query ${qid} could not be killed: ${error.message}`));
    }
    onEnd();
  }

  const list = makeList((queries) => queries.length
    ? table(["Duration", "Query", "Database", "Client", "Node", ""], queries, (one) => [
      cell(one.gone ? "ended" : one.duration ?? duration(one.duration_s), "number"), ...about(one),
      cell(h("button", {
        type: "button", class: "danger", disabled: Boolean(one.gone || one.killed), onclick: () => end(one),
        "aria-label": `Kill query ${one.qid}`,
      }, one.killed && !one.gone ? "Killing" : "Kill"), "action"),
    ])
    : h("p", {class: "hint"}, "No queries are running."));
  return {element: h("div", {}, answer, list.element), update: list.update};
}

/** Creates the list of the last hour's slow queries, with a button that expands it to show all of them. */
export function makeSlowQueries() {
  let most = SLOW_SHOWN;
  let last = [];
  const list = makeList((queries) => [
    queries.length
      ? table(["Duration", "Query", "Database", "Client", "Node", "Start", "Outcome"], queries.slice(0, most), (one) => [
        cell(duration(one.duration_s), "number"), ...about(one), cell(timeText(Math.round(one.began)).slice(11, 19)),
        cell(one.ended, one.ended === "done" ? "text" : "warn"),
      ])
      : h("p", {class: "hint"}, "No query took longer than 0.1 s."),
    queries.length > most && h("button", {type: "button", class: "quiet", onclick: () => {
      most = Infinity;
      update(last);
    }}, `Show all ${queries.length}`),
  ]);

  function update(queries) {
    last = queries;
    list.update(queries);
  }
  return {element: list.element, update};
}

function table(titles, queries, cells) {
  // The roles are explicit because the elements lose their implicit roles on narrow screens, where rows become cards.
  return h("table", {class: "queries", role: "table"},
    h("thead", {role: "rowgroup"}, h("tr", {role: "row"}, titles.map((title, at) =>
      h("th", {scope: "col", role: "columnheader", class: !at && "number"}, title)))),
    h("tbody", {role: "rowgroup"}, queries.map((one) =>
      h("tr", {"data-key": one.key, role: "row", class: one.gone && "gone"}, cells(one)))));
}

function about({text, database, user, address, node}) {
  return [
    cell(h("pre", {tabindex: "0", "aria-label": "Query"}, text), "statement"),
    cell(database || "–"), cell([user, address].filter(Boolean).join(" · ") || "–"), cell(node || "–"),
  ];
}

function cell(content, kind = "text") {
  return h("td", {class: kind, role: "cell"}, content);
}
