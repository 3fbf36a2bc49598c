/** Updates the DOM in place, preserving the focus, selection, scroll position and open details elements. */

import {put} from "./dom.js";

/**
 * Updates the content of `element` to match `children`. Existing elements are modified rather than replaced and keep
 * their original listeners, so a listener must not capture a value that changes. Elements are matched by their
 * `data-key` attribute if they have one, and otherwise by position.
 */
export function renew(element, ...children) {
  const focused = document.activeElement;
  renewChildren(element, put(document.createElement("div"), ...children));
  // Restore the focus, which an element loses when it is moved.
  if (focused !== document.activeElement && element.contains(focused)) focused.focus({preventScroll: true});
}

function renewChildren(old, wanted) {
  const next = [...wanted.childNodes];
  const keys = new Set(next.map(keyOf));
  const known = new Map();
  for (const child of [...old.childNodes]) {
    const key = keyOf(child);
    if (key === undefined) continue;
    if (keys.has(key)) known.set(key, child);
    else child.remove();
  }
  let at = old.firstChild;
  for (const child of next) {
    const key = keyOf(child);
    const same = key === undefined ? at : known.get(key);
    if (!same || same.nodeName !== child.nodeName || keyOf(same) !== key) {
      old.insertBefore(child, at);
      continue;
    }
    if (same === at) at = at.nextSibling;
    else old.insertBefore(same, at);
    renewNode(same, child);
  }
  while (at) {
    const rest = at.nextSibling;
    at.remove();
    at = rest;
  }
}

function keyOf(node) {
  return node.dataset?.key;
}

function renewNode(old, wanted) {
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== wanted.data) old.data = wanted.data;
    return;
  }
  for (const {name, value} of [...wanted.attributes]) {
    if (name !== "style" && old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  for (const {name} of [...old.attributes]) {
    // Keep `open`, which the user controls, and data attributes, which identify the element.
    if (!wanted.hasAttribute(name) && name !== "open" && name !== "style" && !name.startsWith("data-")) {
      old.removeAttribute(name);
    }
  }
  // The content security policy forbids the "style" attribute, but not the `style` property.
  if (old.style && old.style.cssText !== wanted.style.cssText) old.style.cssText = wanted.style.cssText;
  renewChildren(old, wanted);
}
