/** The first steps for a new user: create an administrator if one is required, then write a point. */

import {addressOf} from "../address.js";
import {h, notice, put, snippet} from "../dom.js";
import {fieldRow, makeForm} from "../forms.js";
import {keepLogin} from "../login.js";
import {identifier, literal} from "../quoting.js";
import {query, write} from "../server.js";
import {firstPoint} from "./connect.js";
import {DATABASE, QUERY, sampleLines, SPAN} from "./sample.js";

/** Returns the form that creates the first administrator. `onDone` is called once that user exists. */
export function administratorForm(onDone) {
  const name = h("input", {name: "user", autocomplete: "username", required: true, value: "admin"});
  const password = h("input", {name: "password", type: "password", autocomplete: "new-password", required: true});
  const statement = (secret = "'…'") => `CREATE USER ${identifier(name.value)} WITH PASSWORD ${secret} WITH ALL PRIVILEGES`;
  return makeForm({
    title: "Create the first administrator", button: "Create", statement,
    fields: [h("p", {}, "Authentication is enabled, but no users exist yet. The administrator can create other users."),
      fieldRow({User: name, Password: password})],
    async submit() {
      await query(statement(literal(password.value)));
      keepLogin(name.value, password.value);
      onDone();
    },
  });
}

/** Returns the prompt to write a first point. `empty` is the name of an empty database, if there is one. */
export function invitation(empty, isAdministrator) {
  if (!isAdministrator && !empty) {
    return h("section", {class: "card"}, h("h2", {}, "You do not have access to any data yet"),
      h("p", {}, "Your user may not create databases. Ask an administrator to create one and grant you access."));
  }
  return h("section", {class: "card"}, h("h2", {}, "Write the first point"),
    h("p", {}, "Nothing is stored yet."),
    h("p", {}, h("a", {class: "button primary", href: addressOf("add", {db: empty})}, "Upload a file or write a point")),
    h("p", {}, "Or in a terminal:"),
    snippet(firstPoint(empty ?? "mydb", !empty), "Commands that write a point"),
    h("p", {class: "hint"}, "The point appears on this page within seconds."),
    isAdministrator && sampleButton());
}

function sampleButton() {
  const answer = h("div", {"aria-live": "polite"});
  const button = h("button", {type: "button", onclick: async () => {
    button.disabled = true;
    put(answer);
    try {
      await query(`CREATE DATABASE ${identifier(DATABASE)}`);
      await write(DATABASE, sampleLines(Math.floor(Date.now() / 1000)), {precision: "s"});
      location.hash = addressOf("explore", {db: DATABASE, q: QUERY, last: SPAN});
    } catch (error) {
      button.disabled = false;
      put(answer, notice("error", error.message));
    }
  }}, "Write sample data");
  return [
    h("p", {}, "Or explore six hours of sample weather and server load data first, in a database named ",
      h("code", {}, DATABASE), " that you can drop afterwards."),
    button, answer,
  ];
}
