/** The form that creates a database. */

import {addressOf} from "../address.js";
import {fieldRow, makeForm, textInput} from "../forms.js";
import {identifier} from "../quoting.js";
import {query, rows} from "../server.js";
import {makePeriod} from "./period.js";

/** Returns the form. Once the database exists, it opens the view that adds data. */
export function databaseForm(signal) {
  const name = textInput("database", {required: true, pattern: "(?=.*[^\\s.])[^\\/\\\\]*", title: "A name without slashes or backslashes"});
  const period = makePeriod("Retention", 0, "hdy", "forever");
  const statement = () =>
    `CREATE DATABASE ${identifier(name.value.trim())}${period.seconds() ? ` WITH DURATION ${period.text()}` : ""}`;
  return makeForm({
    title: "New database", fields: fieldRow({Name: name, "Keep points": period.element}), button: "Create database", statement,
    async submit() {
      const db = name.value.trim();
      if ((await rows("SHOW DATABASES", {signal})).some((one) => one.name === db)) {
        throw new Error(`The database "${db}" already exists. Choose another name, or change its settings in the list.`);
      }
      await query(statement(), {signal});
      location.hash = addressOf("add", {db});
    },
  }, signal);
}
