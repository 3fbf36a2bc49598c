/** The Add data view: uploads a file, or writes one point. */

import {noteAddress} from "../address.js";
import {databaseForm} from "../databases/create.js";
import {h, notice, put} from "../dom.js";
import {fieldRow, select} from "../forms.js";
import {getJson, INTERNAL, rows} from "../server.js";
import {pointForm} from "./point.js";
import {uploadForm} from "./upload.js";

export async function show(root, {db}, signal) {
  const names = (await rows("SHOW DATABASES", {signal})).map(({name}) => name).filter((name) => name !== INTERNAL);
  const limits = await getJson("import", signal).catch((error) => {
    if (error.status !== 403) throw error;
  });
  if (!names.length) {
    put(root, h("h1", {}, "Add data"), limits ? [h("p", {}, "Data is stored in a database. Create one first."), databaseForm(signal)]
      : notice("info", "You do not have access to any database. Ask an administrator to grant you access."));
    return;
  }
  const database = select("database", names, db);
  const forms = [limits && uploadForm(database, limits.max_bytes, signal), pointForm(database, signal)].filter(Boolean);
  database.addEventListener("change", () => {
    noteAddress("add", {db: database.value});
    for (const form of forms) form.dispatchEvent(new Event("change"));
  });
  put(root, h("h1", {}, "Add data"), fieldRow({Database: database}), forms,
    h("p", {class: "hint"}, limits
      ? ["To let a device write, create a ", h("a", {href: "#tokens"}, "token"), " and see the examples on ", h("a", {href: "#"}, "Start"), "."]
      : "Only an administrator can upload files."));
}
