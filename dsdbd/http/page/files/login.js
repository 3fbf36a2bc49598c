/** Prompts for credentials if authentication is enabled, and stores them until the tab is closed. */

import {h, notice, put} from "./dom.js";

const KEY = "dsdb.login";
let asking = null;

/** Returns the Authorization header for the logged-in user, or an empty string. */
export function authorization() {
  return sessionStorage.getItem(KEY) ?? "";
}

/** Returns the name of the logged-in user, or an empty string. */
export function userName() {
  const login = authorization().replace("Basic ", "");
  return login ? new TextDecoder().decode(Uint8Array.from(atob(login), (char) => char.charCodeAt(0))).split(":")[0] : "";
}

/** Stores the credentials for this tab, and dispatches a "login" event. */
export function keepLogin(name, password) {
  const login = new TextEncoder().encode(`${name}:${password}`);
  sessionStorage.setItem(KEY, `Basic ${btoa(String.fromCharCode(...login))}`);
  document.dispatchEvent(new Event("login"));
}

/** Returns a warning that users and tokens have no effect, or false if the node has required a login. */
export function openAccessNotice() {
  return !authorization() && notice("warning", "Authentication is disabled, so every client has full access. To enforce users and tokens, ",
    h("a", {href: "#users"}, "create an administrator"), ", set auth-enabled = true under [http] in the configuration of every node, and restart them.");
}

export function logOut() {
  sessionStorage.removeItem(KEY);
  location.reload();
}

/** Opens one login dialog for all waiting requests. `reason` explains why the previous login failed. */
export function askLogin(reason, signal) {
  asking ??= open(reason).finally(() => { asking = null; });
  if (!signal) return asking;
  return Promise.race([asking, new Promise((_, reject) => {
    signal.addEventListener("abort", () => reject(new DOMException("left", "AbortError")), {once: true});
  })]);
}

function open(reason) {
  return new Promise((resolve) => {
    const name = h("input", {name: "user", autocomplete: "username", required: true, autofocus: true});
    const password = h("input", {name: "password", type: "password", autocomplete: "current-password"});
    const dialog = h("dialog", {class: "login", "aria-labelledby": "login-title"},
      h("form", {method: "dialog", onsubmit: (event) => {
        event.preventDefault();
        dialog.remove();
        keepLogin(name.value, password.value);
        resolve();
      }},
      h("h1", {id: "login-title"}, "Log in"),
      put(h("div"), reason && notice("error", reason)),
      h("label", {}, "User", name),
      h("label", {}, "Password", password),
      h("button", {class: "primary"}, "Log in"),
      h("p", {class: "hint"}, "Log in as a database user. The web UI has that user's privileges.")));
    dialog.addEventListener("cancel", (event) => event.preventDefault());
    document.body.append(dialog);
    dialog.showModal();
  });
}
