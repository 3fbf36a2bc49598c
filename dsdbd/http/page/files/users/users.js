/** The Users view: lists the users and their privileges, and lets an administrator change them. */

import {h, notice, put} from "../dom.js";
import {confirmed, fieldRow, makeForm, select, textInput} from "../forms.js";
import {keepLogin, openAccessNotice, userName} from "../login.js";
import {identifier, literal} from "../quoting.js";
import {internalLast, query, rows, rowsOf} from "../server.js";

const ACCESS = {READ: "read", WRITE: "write", "ALL PRIVILEGES": "read and write"};
const MASKED = "'…'";

export async function show(root, params, signal) {
  const list = h("div", {});
  const outcome = h("div", {"aria-live": "polite"});
  const [grantee, holder] = [select("grantee", []), select("holder", [])];

  async function refresh(chosen) {
    const users = await rows("SHOW USERS", {signal});
    const statements = users.map(({user}) => `SHOW GRANTS FOR ${identifier(user)}`);
    const grants = users.length ? await query(statements.join("; "), {signal}) : [];
    put(list, users.length ? h("div", {class: "scroll"}, h("table", {},
      h("thead", {}, h("tr", {}, ["Name", "Access", "Actions"].map((label) => h("th", {scope: "col"}, label)))),
      h("tbody", {}, users.map((user, at) => rowOf(user, rowsOf(grants[at])))))) : h("p", {class: "hint"}, "There are no users."));
    for (const [choice, offered] of [[grantee, users.filter(({admin}) => !admin)], [holder, users]]) {
      const wanted = chosen ?? choice.value;
      put(choice, offered.map(({user}) => h("option", {value: user, selected: user === wanted}, user)));
      choice.dispatchEvent(new Event("change", {bubbles: true}));
      choice.form?.toggleAttribute("hidden", !offered.length);
    }
  }

  async function drop(user) {
    const text = `DROP USER ${identifier(user)}`;
    const question = [notice("warning", `Clients that log in as ${user} will be rejected. No points are deleted.`), h("pre", {class: "statement"}, text)];
    try {
      if (await confirmed(outcome, question, "Remove the user")) await query(text, {signal}).then(() => refresh());
    } catch (error) {
      signal.throwIfAborted();
      put(outcome, notice("error", error.message));
    }
  }

  function rowOf({user, admin}, grants) {
    const access = grants.filter(({privilege}) => ACCESS[privilege]).map(({database, privilege}) => `${database}: ${ACCESS[privilege]}`);
    return h("tr", {}, h("td", {class: "text"}, user),
      h("td", {class: "text"}, admin ? "administrator" : access.length ? access.map((one) => h("div", {}, one)) : "none"),
      h("td", {}, user !== userName() &&
        h("button", {type: "button", class: "quiet", "aria-label": `Remove ${user}`, onclick: () => drop(user)}, "Remove")));
  }

  try {
    await refresh();
  } catch (error) {
    if (error.status !== 403) throw error;
    put(root, h("h1", {}, "Users"), notice("info", "Only an administrator can manage users."));
    return;
  }
  const databases = (await rows("SHOW DATABASES", {signal})).map(({name}) => name).sort(internalLast);
  put(root, h("h1", {}, "Users"), openAccessNotice(),
    h("p", {class: "hint"}, "A user is for a person. For a device or a program, create a ", h("a", {href: "#tokens"}, "token"), "."),
    h("section", {class: "card", "aria-label": "All users"}, h("h2", {}, "All users"), list, outcome),
    h("div", {class: "cards"}, userForm(refresh, signal), grantForm(grantee, databases, refresh, signal), passwordForm(holder, signal)));
  for (const choice of [grantee, holder]) choice.form.hidden = !choice.length;
}

/** Without a name, this field can never be submitted as part of a URL. */
const passwordInput = () => h("input", {type: "password", required: true, autocomplete: "new-password"});

function userForm(refresh, signal) {
  const name = textInput("user", {required: true, pattern: "[^:]*[^:\\s][^:]*", title: "A name without colons"});
  const password = passwordInput();
  const role = select("role", [["", "ordinary user"], [" WITH ALL PRIVILEGES", "administrator"]]);
  const statement = (secret = MASKED) => `CREATE USER ${identifier(name.value.trim())} WITH PASSWORD ${secret}${role.value}`;
  const form = makeForm({
    title: "New user", fields: fieldRow({Name: name, Password: password, Role: role}), button: "Create user", statement,
    async submit(outcome) {
      await query(statement(literal(password.value)), {signal});
      put(outcome, notice("info", role.value ? "The administrator was created." : "The user was created, and has no access until you grant it."));
      await refresh(name.value.trim());
      form.reset();
    },
  }, signal);
  return form;
}

function grantForm(user, databases, refresh, signal) {
  const database = select("database", databases);
  const access = select("access", [...Object.entries(ACCESS), ["", "none"]]);
  const statement = () => (access.value
    ? `GRANT ${access.value} ON ${identifier(database.value)} TO ${identifier(user.value)}`
    : `REVOKE ALL PRIVILEGES ON ${identifier(database.value)} FROM ${identifier(user.value)}`);
  return makeForm({
    title: "Access to a database", button: "Set access", statement,
    fields: [fieldRow({User: user, Database: database, Access: access}), h("p", {class: "hint"}, "Write access does not include read access.")],
    async submit(outcome) {
      await query(statement(), {signal});
      await refresh();
      put(outcome, notice("info", "The access was changed."));
    },
  }, signal);
}

function passwordForm(user, signal) {
  const password = passwordInput();
  const statement = (secret = MASKED) => `SET PASSWORD FOR ${identifier(user.value)} = ${secret}`;
  return makeForm({
    title: "New password", fields: fieldRow({User: user, Password: password}), button: "Set password", statement,
    async submit(outcome) {
      await query(statement(literal(password.value)), {signal});
      if (user.value === userName()) keepLogin(user.value, password.value);
      password.value = "";
      put(outcome, notice("info", "The password was changed."));
    },
  }, signal);
}
