/** The form that creates a token. The value is shown once, and is never put in a URL or stored in the browser. */

import {h, notice, put, snippet} from "../dom.js";
import {identifier, literal} from "../quoting.js";
import {query, rowsOf, warningsOf} from "../server.js";

const LIFETIMES = {"": "Never", "1d": "In a day", "30d": "In 30 days", "90d": "In 90 days", "365d": "In a year"};

/** Returns the form. `buckets` are the rows of SHOW BUCKETS, and `created` is called after each new token. */
export function makeForm(buckets, created, signal) {
  const name = h("input", {name: "name", required: true, autocomplete: "off"});
  const description = h("input", {name: "description", autocomplete: "off"});
  const lifetime = h("select", {name: "expires"}, Object.entries(LIFETIMES).map(([value, text]) => h("option", {value}, text)));
  // Without a name, this field can never be submitted as part of a URL.
  const value = h("input", {type: "password", minlength: "16", placeholder: "random", autocomplete: "new-password"});
  const places = placesOf(buckets).map((place) => ({...place, boxes: ["READ", "WRITE"].map((privilege) =>
    h("input", {type: "checkbox", value: privilege, "aria-label": `${privilege.toLowerCase()} ${place.label}`}))}));
  const outcome = h("div", {"aria-live": "polite"});

  function statement(secret) {
    const grants = places.flatMap(({scope, boxes}) => boxes.filter((box) => box.checked).map((box) => `${box.value} ON ${scope}`));
    return grants.length > 0 && [
      `CREATE TOKEN ${identifier(name.value.trim())}`, description.value && `DESCRIPTION ${literal(description.value)}`,
      lifetime.value && `EXPIRES IN ${lifetime.value}`, `GRANT ${grants.join(", ")}`, value.value && `WITH VALUE ${secret}`,
    ].filter(Boolean).join(" ");
  }

  async function submit(event) {
    event.preventDefault();
    const text = statement(literal(value.value));
    if (!text) {
      put(outcome, notice("error", "The token has no privileges. Select where it may read or write."));
      return;
    }
    try {
      const [result] = await query(text, {signal});
      const [generated] = rowsOf(result);
      put(outcome, notice("info", generated ? "Copy the token now. It cannot be shown again." : "The token was created."),
        generated && snippet(generated.token, "The new token"), warningsOf(result).map((one) => notice("warning", one)),
        h("p", {class: "hint"}, h("code", {}, statement("'…'"))));
      form.reset();
      await created();
    } catch (error) {
      signal.throwIfAborted();
      put(outcome, notice("error", error.message));
    }
  }

  const form = h("form", {class: "card", "aria-label": "New token", onsubmit: submit}, h("h2", {}, "New token"),
    h("div", {class: "row fields"}, h("label", {}, "Name", name), h("label", {}, "Description", description),
      h("label", {}, "Expires", lifetime), h("label", {}, "Value", value)),
    h("div", {class: "scroll places"}, h("table", {},
      h("thead", {}, h("tr", {}, ["Database or retention policy", "Read", "Write"].map((text) => h("th", {scope: "col"}, text)))),
      h("tbody", {}, places.map(({label, boxes}) => h("tr", {}, h("td", {class: "text"}, label), boxes.map((box) => h("td", {}, box))))))),
    h("p", {class: "hint"}, "Write access does not include read access. With both, a token can also delete points."),
    h("p", {}, h("button", {type: "submit", class: "primary"}, "Create token")), outcome);
  return form;
}

/** Returns each database, followed by its retention policies. */
function placesOf(buckets) {
  return [...new Set(buckets.map(({database}) => database))].flatMap((database) => [
    {label: database, scope: identifier(database)},
    ...buckets.filter((one) => one.database === database).map(({name, retentionPolicy}) => {
      const path = `${database}/${retentionPolicy}`;
      return {label: name === path ? path : `${path} (bucket ${name})`, scope: `${identifier(database)}.${identifier(retentionPolicy)}`};
    }),
  ]);
}
