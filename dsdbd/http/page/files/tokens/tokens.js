/** The Tokens view: lists the API tokens, and lets an administrator disable and revoke them. */

import {h, notice, put} from "../dom.js";
import {openAccessNotice} from "../login.js";
import {identifier} from "../quoting.js";
import {query, rows} from "../server.js";
import {tokenForm} from "./form.js";

const COLUMNS = ["Name", "Status", "Privileges", "Expires", "Description", "Actions"];

export async function show(root, params, signal) {
  const list = h("div", {});
  const trouble = h("div", {"aria-live": "polite"});

  async function refresh() {
    const tokens = await rows("SHOW TOKENS", {signal});
    put(list, tokens.length ? h("div", {class: "scroll"}, h("table", {},
      h("thead", {}, h("tr", {}, COLUMNS.map((label) => h("th", {scope: "col"}, label)))),
      h("tbody", {}, tokens.map(rowOf)))) : h("p", {class: "hint"}, "There are no tokens."));
  }

  async function change(statement) {
    put(trouble);
    try {
      await query(statement, {signal});
      await refresh();
    } catch (error) {
      signal.throwIfAborted();
      put(trouble, notice("error", error.message));
    }
  }

  function rowOf({name, status, privileges, expires, description}) {
    const actions = h("td", {class: "actions"});
    const button = (label, onclick, kind = "quiet") =>
      h("button", {type: "button", class: kind, "aria-label": `${label} ${name}`, onclick}, label);
    const toggle = status === "disabled" ? "Enable" : "Disable";
    const offer = () => put(actions,
      status !== "expired" && button(toggle, () => change(`ALTER TOKEN ${identifier(name)} ${toggle.toUpperCase()}`)),
      button("Revoke", () => {
        const keep = button("Keep", offer);
        put(actions, keep, button("Permanently revoke", () => change(`DROP TOKEN ${identifier(name)}`), "danger"));
        keep.focus();
      }));
    offer();
    return h("tr", {}, h("td", {class: "text"}, name), h("td", {class: `status-${status}`}, status),
      h("td", {class: "text"}, privileges || "none"), h("td", {}, expires || "never"),
      h("td", {class: "text"}, description), actions);
  }

  try {
    await refresh();
  } catch (error) {
    if (error.status !== 403) throw error;
    put(root, h("h1", {}, "Tokens"), notice("info", "Only an administrator can manage tokens."));
    return;
  }
  const form = tokenForm(await rows("SHOW BUCKETS", {signal}), refresh, signal);
  put(root, h("h1", {}, "Tokens"), openAccessNotice(),
    h("p", {class: "hint"}, "A token gives one device or program access to some databases. It works wherever a password works."),
    h("section", {class: "card", "aria-label": "All tokens"}, h("h2", {}, "All tokens"), trouble, list), form);
}
