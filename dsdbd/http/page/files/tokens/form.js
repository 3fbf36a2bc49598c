/** The form that creates a token. The value is shown once, and is never put in a URL or stored in the browser. */

import {apiAddress} from "../address.js";
import {h, notice, put, snippet} from "../dom.js";
import {fieldRow, makeForm} from "../forms.js";
import {identifier, literal, shellWord} from "../quoting.js";
import {internalLast, query, rowsOf, warningsOf} from "../server.js";

const LIFETIMES = {"": "Never", "1d": "In a day", "30d": "In 30 days", "90d": "In 90 days", "365d": "In a year"};

/** Returns the form. `buckets` are the rows of SHOW BUCKETS, and `created` is called after each new token. */
export function tokenForm(buckets, created, signal) {
  const name = h("input", {name: "name", required: true, autocomplete: "off"});
  const description = h("input", {name: "description", autocomplete: "off"});
  const lifetime = h("select", {name: "expires"}, Object.entries(LIFETIMES).map(([value, text]) => h("option", {value}, text)));
  // Without a name, this field can never be submitted as part of a URL.
  const value = h("input", {type: "password", minlength: "16", placeholder: "random", autocomplete: "new-password"});
  const places = placesOf(buckets).map((place) => ({...place, boxes: ["READ", "WRITE"].map((privilege) =>
    h("input", {type: "checkbox", value: privilege, "aria-label": `${privilege.toLowerCase()} ${place.label}`}))}));
  const grants = () => places.flatMap(({scope, boxes}) => boxes.filter((box) => box.checked).map((box) => `${box.value} ON ${scope}`));
  const statement = (secret = "'…'") => [
    `CREATE TOKEN ${identifier(name.value.trim())}`, description.value && `DESCRIPTION ${literal(description.value)}`,
    lifetime.value && `EXPIRES IN ${lifetime.value}`, `GRANT ${grants().join(", ") || "…"}`, value.value && `WITH VALUE ${secret}`,
  ].filter(Boolean).join(" ");

  async function submit(outcome) {
    if (!grants().length) throw new Error("The token has no privileges. Select where it may read or write.");
    const [result] = await query(statement(literal(value.value)), {signal});
    const [generated] = rowsOf(result);
    const writable = places.find(({boxes}) => boxes[1].checked);
    put(outcome, notice("info", generated ? "Copy the token now. It cannot be shown again." : "The token was created."),
      generated && snippet(generated.token, "The new token"), warningsOf(result).map((one) => notice("warning", one)),
      writable && [h("p", {}, "This command writes a point with the token:"),
        snippet(writeCommand(writable.params, generated?.token ?? "TOKEN"), "A command that writes with the token")]);
    form.reset();
    await created();
  }

  const form = makeForm({title: "New token", button: "Create token", statement, submit, fields: [
    fieldRow({Name: name, Description: description, Expires: lifetime, Value: value}),
    h("div", {class: "scroll places"}, h("table", {},
      h("thead", {}, h("tr", {}, ["Database or retention policy", "Read", "Write"].map((text) => h("th", {scope: "col"}, text)))),
      h("tbody", {}, places.map(({label, boxes}) => h("tr", {}, h("td", {class: "text"}, label), boxes.map((box) => h("td", {}, box))))))),
    h("p", {class: "hint"}, "Write access does not include read access. With both, a token can also delete points."),
  ]}, signal);
  return form;
}

function writeCommand(params, token) {
  const url = `${apiAddress()}/write?${new URLSearchParams(params)}`;
  return `curl ${shellWord(url)} -H ${shellWord(`Authorization: Token ${token}`)} -d 'climate,room=cellar temperature=12.5'`;
}

/** Returns each database, followed by its retention policies. */
function placesOf(buckets) {
  const names = [...new Set(buckets.map(({database}) => database))].sort(internalLast);
  return names.flatMap((database) => [
    {label: database, scope: identifier(database), params: {db: database}},
    ...buckets.filter((one) => one.database === database).map(({name, retentionPolicy}) => {
      const path = `${database}/${retentionPolicy}`;
      return {
        label: name === path ? path : `${path} (bucket ${name})`, scope: `${identifier(database)}.${identifier(retentionPolicy)}`,
        params: {db: database, rp: retentionPolicy},
      };
    }),
  ]);
}
