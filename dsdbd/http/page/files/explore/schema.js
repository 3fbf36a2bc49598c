/** The schema tree of databases, retention policies, measurements, fields and tags, with a measurement search. */

import {h, notice, put} from "../dom.js";
import {internalLast} from "../server.js";

const MOST = 200;
const PAUSE_MS = 120;
const NUMERIC = ["float", "integer", "unsigned", "boolean"];

/**
 * Creates the tree, with the database `db` and the retention policy `rp` selected. `on.database(name)`,
 * `on.policy(name)`, `on.field(policy, measurement, field, tags)` and `on.value(field, tag, value)` are called when the
 * user makes a selection. The last receives the arguments of `on.field` for the measurement's first field.
 * `on.selected(measurement, tag)` returns the values to highlight.
 */
export function makeSchema(names, {db, rp}, on) {
  const search = h("input", {
    type: "search", placeholder: "Find measurements", "aria-label": "Find measurements", "aria-keyshortcuts": "/",
  });
  const list = h("ul", {class: "tree"});
  // On a narrow screen, the tree is above the result, so it is folded while there is a query.
  const toggle = h("button", {type: "button", class: "quiet toggle", onclick: () => fold(toggle.ariaExpanded === "true")}, "Databases and fields");
  const fold = (isFolded) => toggle.setAttribute("aria-expanded", String(!isFolded));
  const element = h("section", {class: "card schema", "aria-label": "Data"}, toggle, search, list);
  let chosen = db;
  /**
   * `policy` is the selected retention policy (empty for the default); `shownPolicy` filters the list (empty for all).
   */
  let policy = rp;
  let shownPolicy = "";
  let timer = 0;

  async function showDatabases(current) {
    chosen = current;
    const databases = [...await names.databases()].sort(internalLast);
    if (!databases.includes(chosen)) chosen = databases[0] ?? "";
    put(list, databases.map((name) => h("li", {},
      h("button", {
        type: "button", class: "branch", "aria-expanded": String(name === chosen), "data-name": name,
        onclick: () => choose(name),
      }, name),
      name === chosen && h("div", {class: "content", "aria-live": "polite"}))));
    if (!databases.length) {
      put(list, h("li", {class: "hint"}, "No databases yet. ", h("a", {href: "#add"}, "Add data")));
    }
    await showContent();
    return chosen;
  }

  async function choose(name) {
    chosen = name === chosen ? "" : name;
    policy = "";
    const databases = [...list.children];
    for (const entry of databases) {
      const branch = entry.firstChild;
      const isOpen = branch.dataset.name === chosen;
      branch.setAttribute("aria-expanded", String(isOpen));
      entry.querySelector(".content")?.remove();
      if (isOpen) entry.append(h("div", {class: "content", "aria-live": "polite"}));
    }
    if (chosen) on.database(chosen);
    await showContent();
  }

  async function showContent() {
    const place = list.querySelector(".content");
    if (!place) return;
    const text = search.value.trim();
    try {
      const policies = await names.policies(chosen);
      shownPolicy = policies.length > 1 ? policy || policies.find((one) => one.default)?.name : "";
      const found = await names.measurements(chosen, text, MOST + 1, shownPolicy);
      if (search.value.trim() !== text || !place.isConnected) return;
      put(place, policies.length > 1 && policyChoice(policies), measurementList(found, text));
    } catch (error) {
      if (error.name !== "AbortError") put(place, notice("error", error.message));
    }
  }

  function policyChoice(policies) {
    const change = (event) => {
      policy = event.target.value;
      on.policy(policy);
      showContent();
    };
    return h("label", {class: "policy"}, "Retention policy ", h("select", {onchange: change},
      policies.map(({name, duration, maxSize, default: isDefault}) => {
        const value = isDefault ? "" : name;
        const kept = `${duration === "0s" ? "infinite" : duration}${maxSize ? `, up to ${maxSize}` : ""}`;
        return h("option", {value, selected: policy === value}, `${name} · ${kept}`);
      })));
  }

  function measurementList(found, text) {
    if (!found.length) {
      return h("p", {class: "hint"}, text ? `No measurement contains "${text}".` : "No measurements.");
    }
    return [
      h("ul", {}, found.slice(0, MOST).map((name) => h("li", {},
        h("button", {
          type: "button", class: "branch", "aria-expanded": "false", onclick: (event) => open(event.currentTarget, name),
        }, name)))),
      found.length > MOST && h("p", {class: "hint"}, `Showing the first ${MOST}. Type to search.`),
    ];
  }

  /** Expands or collapses a measurement. Expanding it also charts its first numeric field. */
  async function open(branch, measurement) {
    const isOpen = branch.getAttribute("aria-expanded") === "true";
    branch.setAttribute("aria-expanded", String(!isOpen));
    branch.nextSibling?.remove();
    if (isOpen) return;
    const [fields, tags] = await Promise.all(
      [names.fields(chosen, measurement, shownPolicy), names.tags(chosen, measurement)]);
    if (branch.getAttribute("aria-expanded") !== "true" || branch.nextSibling) return;
    const first = fields.find(({fieldType}) => NUMERIC.includes(fieldType)) ?? fields[0];
    branch.after(h("ul", {},
      fields.map(({fieldKey, fieldType}) => h("li", {}, h("button", {
        type: "button", class: "leaf", title: `Show the field ${fieldKey}`,
        onclick: () => on.field(policy, measurement, {fieldKey, fieldType}, tags),
      }, fieldKey, h("span", {class: "kind"}, fieldType)))),
      first && tags.map((tag) => h("li", {}, h("button", {
        type: "button", class: "branch tag", "aria-expanded": "false",
        onclick: (event) => openTag(event.currentTarget, [policy, measurement, first, tags], tag),
      }, tag, h("span", {class: "kind"}, "tag"))))));
    if (first) on.field(policy, measurement, first, tags);
  }

  async function openTag(branch, field, tag) {
    const [, measurement] = field;
    const isOpen = branch.getAttribute("aria-expanded") === "true";
    branch.setAttribute("aria-expanded", String(!isOpen));
    branch.nextSibling?.remove();
    if (isOpen) return;
    const values = await names.values(chosen, measurement, tag, MOST + 1);
    if (branch.getAttribute("aria-expanded") !== "true" || branch.nextSibling) return;
    branch.after(h("ul", {"data-measurement": measurement, "data-tag": tag},
      values.slice(0, MOST).map((value) => h("li", {}, h("button", {
        type: "button", class: "leaf", title: "Toggle a filter on this value", value, onclick: () => on.value(field, tag, value),
      }, value || '""'))),
      values.length > MOST && h("li", {class: "hint"}, `Showing the first ${MOST} values.`)));
    showSelected();
  }

  function showSelected() {
    for (const values of list.querySelectorAll("[data-tag]")) {
      const selected = on.selected(values.dataset.measurement, values.dataset.tag);
      for (const button of values.querySelectorAll("button")) button.setAttribute("aria-pressed", selected.includes(button.value));
    }
  }

  search.addEventListener("input", () => {
    clearTimeout(timer);
    timer = setTimeout(showContent, PAUSE_MS);
  });
  const showError = ({message}) => put(list, h("li", {}, notice("error", message)));
  return {element, search, fold, showSelected, showError, load: showDatabases};
}
