/** The chart legend, which shows the name and value of each line and lets the user hide or highlight it. */

import {h, put} from "../dom.js";
import {timeText} from "../format.js";
import {colorOf} from "./painter.js";

/**
 * Creates the legend. `tell` formats a value. `onToggle(name)` is called on click, and `onEmphasize(name)` on hover or
 * focus.
 */
export function makeLegend(tell, onToggle, onEmphasize) {
  const when = h("p", {class: "when"});
  const list = h("ul", {});

  function entry({name}, number) {
    const key = h("span", {class: "key"});
    key.style.background = colorOf(number);
    return h("li", {}, h("button", {
      type: "button", class: "quiet", title: "Show or hide", onclick: () => onToggle(name),
      onpointerenter: () => onEmphasize(name), onpointerleave: () => onEmphasize(""),
      onfocus: () => onEmphasize(name), onblur: () => onEmphasize(""),
    }, key, h("span", {class: "name"}, name), h("span", {class: "value"})));
  }

  return {
    element: h("div", {class: "legend"}, when, list),
    /** Rebuilds the entries for a new set of lines. */
    make: (curves) => put(list, curves.map(entry)),
    /** Shows the values at `time`, or the latest values if it is null, and highlights the line named `near`. */
    tell(time, values, hidden, near) {
      put(when, time !== null && [timeText(Math.round(time)), near].filter(Boolean).join(" · "));
      values.forEach(({name, value}, number) => {
        const button = list.children[number].firstChild;
        button.lastChild.textContent = (value ?? null) === null ? "–" : tell(value);
        button.setAttribute("aria-pressed", String(!hidden.has(name)));
        button.classList.toggle("near", name === near);
      });
    },
  };
}
