/** Builds DOM elements. Strings become text nodes, so stored data can never be executed as code. */

/**
 * Creates an element, as in `h("button", {class: "primary", onclick: save}, "Save")`.
 * Properties whose names start with "on" are event listeners; true sets an attribute and false omits it. Children can
 * be elements, strings, numbers or arrays of these. Null, undefined and false are skipped.
 */
export function h(tag, properties, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(properties ?? {})) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (name === "value") element.value = value;
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value !== null && value !== undefined) element.setAttribute(name, value);
  }
  element.append(...nodes(children));
  return element;
}

/** Replaces the content of an element. */
export function put(element, ...children) {
  element.replaceChildren(...nodes(children));
  return element;
}

function nodes(children) {
  return children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false)
    .map((child) => (typeof child === "string" ? visible(child) : child));
}

/** Escapes control characters other than tabs and line breaks, and characters that would reorder the text. */
function visible(text) {
  return text.replace(/(?![\t\n]|\r\n)[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu, escaped);
}

/** Returns the escape sequence of a character, such as \x1b or \u202e. */
export function escaped(character) {
  const code = character.charCodeAt(0).toString(16);
  return character > "\xff" ? `\\u${code.padStart(4, "0")}` : `\\x${code.padStart(2, "0")}`;
}

/** Returns a button that copies the result of `read()` to the clipboard and shows a confirmation. */
export function copyButton(read, label = "Copy") {
  const button = h("button", {type: "button", class: "quiet", onclick: async () => {
    const done = await copy(read());
    button.textContent = done ? "Copied" : "Press Ctrl+C";
    setTimeout(() => { button.textContent = label; }, 1500);
  }}, label);
  return button;
}

async function copy(text) {
  if (navigator.clipboard) {
    try {
      await navigator.clipboard.writeText(text);
      return true;
    } catch {
      // The clipboard API works only on localhost and over TLS. Fall back to copying a selection.
    }
  }
  const area = h("textarea", {value: text, class: "offscreen", readonly: true});
  document.body.append(area);
  area.select();
  const done = document.execCommand("copy");
  area.remove();
  return done;
}

/** Returns a preformatted snippet with a copy button. */
export function snippet(text, label) {
  return h("div", {class: "snippet"}, h("pre", {tabindex: "0", "aria-label": label}, text), copyButton(() => text));
}

/** Returns a message box. `kind` is "error", "warning" or "info". */
export function notice(kind, ...content) {
  return h("div", {class: `notice ${kind}`, role: kind === "error" ? "alert" : "status"}, ...content);
}

/** Returns a warning that names the nodes that did not respond, or false if there are none. */
export function unreachableNotice(addresses) {
  return addresses.length > 0 && notice("warning",
    `This view may be incomplete, because ${addresses.join(", ")} did not respond. `, h("a", {href: "#cluster"}, "View the cluster"));
}

/** Returns a bar filled to the fraction `part` (0 to 1), labelled `text`. `isFull` highlights excessive usage. */
export function bar(part, text, isFull = false) {
  const inner = h("span");
  inner.style.width = `${Math.min(Math.max(part, 0), 1) * 100}%`;
  return h("span", {class: `bar${isFull ? " full" : ""}`, role: "img", "aria-label": text, title: text}, inner);
}
