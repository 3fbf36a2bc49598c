/** The list of databases. */

import {addressOf} from "../address.js";
import {secondsOf} from "../databases/period.js";
import {h} from "../dom.js";
import {counted, duration, wholeNumber} from "../format.js";
import {INTERNAL} from "../server.js";

/** Returns a table of the databases whose names contain `part`, ignoring case. `contents` holds their details. */
export function databaseTable(names, contents, part, isAdministrator) {
  const found = names.filter((name) => name.toLowerCase().includes(part.toLowerCase()));
  if (!found.length) return h("p", {class: "hint"}, `No database has "${part}" in its name.`);
  return h("div", {class: "scroll databases"}, h("table", {},
    h("thead", {}, h("tr", {}, h("th", {scope: "col"}, "Database"), h("th", {scope: "col", class: "number"}, "Measurements"),
      h("th", {scope: "col"}, "Retention"), h("th", {scope: "col"}, "Storage"))),
    h("tbody", {}, found.map((name) => h("tr", {"data-key": name},
      h("td", {class: "text"}, h("a", {href: addressOf("explore", {db: name})}, name),
        name === INTERNAL && h("span", {class: "hint"}, " internal statistics")),
      h("td", {class: "number"}, wholeNumber(contents.get(name)?.measurements)),
      h("td", {}, retention(contents.get(name)?.policies), " ",
        isAdministrator && h("a", {href: addressOf("settings", {db: name}), "aria-label": `Settings of ${name}`}, "Settings")),
      h("td", {}, h("a", {href: addressOf("storage", {database: name})}, "Size and series")))))));
}

/** Describes the duration of the default retention policy, and the number of other retention policies. */
export function retention(policies) {
  if (!policies) return "–";
  const policy = policies.find((one) => one.default) ?? policies[0];
  if (!policy) return "no retention policy";
  const others = policies.length - 1;
  const size = policy.maxSize ? `, up to ${policy.maxSize}` : "";
  return `${kept(policy.duration)}${size}${others ? `, and ${counted(others, "other policy", "other policies")}` : ""}`;
}

function kept(text) {
  const seconds = secondsOf(text);
  return seconds ? duration(seconds) : "infinite";
}
