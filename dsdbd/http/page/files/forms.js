/** Forms that show the statement that they run. */

import {h, notice, put} from "./dom.js";

/**
 * Returns a form. `statement()` returns the text to show for the current input, in which a secret must be masked.
 * `submit(outcome)` may fill the element `outcome`, which also shows any error that it throws.
 */
export function makeForm({title, fields, button, statement, submit}, signal) {
  const shown = h("pre", {class: "statement", "aria-label": "Statement"});
  const outcome = h("div", {class: "outcome", "aria-live": "polite"});
  const controls = h("fieldset", {}, fields, shown, h("p", {}, h("button", {type: "submit", class: "primary"}, button)));
  const update = () => put(shown, statement());
  const form = h("form", {class: "card form", "aria-label": title, oninput: update, onchange: update, onsubmit: async (event) => {
    event.preventDefault();
    const focused = document.activeElement;
    update();
    put(outcome);
    // What the user confirms must remain what the form shows.
    controls.disabled = true;
    try {
      await submit(outcome);
    } catch (error) {
      if (!signal?.aborted) put(outcome, notice("error", error.message));
    }
    controls.disabled = false;
    if (document.activeElement === document.body) focused.focus({preventScroll: true});
    update();
  }}, h("h2", {}, title), controls, outcome);
  update();
  return form;
}

/** Returns a row of labelled controls, given as `{label: control}`. */
export function fieldRow(controls) {
  return h("div", {class: "row fields"}, Object.entries(controls).map(([label, control]) => h("label", {}, label, control)));
}

export function textInput(name, properties) {
  return h("input", {name, autocomplete: "off", autocapitalize: "none", spellcheck: "false", ...properties});
}

/** Returns a drop-down list. `choices` has names, or pairs of a value and a label. */
export function select(name, choices, chosen) {
  return h("select", {name, required: !choices.length}, choices.map((one) => (Array.isArray(one) ? one : [one, one]))
    .map(([value, label]) => h("option", {value, selected: value === chosen}, label)));
}

/** Shows `content` in `place`, and resolves to whether the user has pressed the button `label` instead of Cancel. */
export function confirmed(place, content, label) {
  return new Promise((resolve) => {
    const answer = (isConfirmed) => () => {
      put(place);
      resolve(isConfirmed);
    };
    const decline = h("button", {type: "button", onclick: answer(false)}, "Cancel");
    put(place, h("div", {role: "alertdialog", "aria-label": "Confirm the change"}, content,
      h("div", {class: "row"}, decline, h("button", {type: "button", class: "danger", onclick: answer(true)}, label))));
    // A second press of Enter must not confirm the change.
    decline.focus();
  });
}
