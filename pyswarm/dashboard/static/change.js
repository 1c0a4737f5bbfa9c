// The buttons that change the cluster. A dialog shows the equal command and its effect before it runs.

import { command, markedUp } from "./copy.js";
import { openDialog } from "./dialog.js";
import { draw, h } from "./dom.js";
import { IS_HOSTED, post } from "./live.js";

const REPORT = 6000;
let clearing = 0;

/** Draw the buttons of a service, node, task, stack or volume. */
export function buttons({ name, target, buttons }) {
  const press = (button) => {
    if (button.opens) return open(button.opens, "_blank", "noopener");
    return button.command ? showCommand(name, button) : new Change(name, target, button);
  };
  return h(
    "div",
    { class: "buttons" },
    buttons.map((button) =>
      h("button", { key: button.name, type: "button", "data-name": button.name, onclick: () => press(button) }, button.text),
    ),
  );
}

function showCommand(name, { text, command: shown }) {
  const dialog = openDialog(`${text}: ${name}`);
  dialog.show(
    h("p", {}, IS_HOSTED ? "Run this in a terminal that is logged in:" : "Run this on a manager:"),
    command(shown),
    h("div", { class: "buttons" }, h("button", { type: "button", onclick: dialog.close }, "Close")),
  );
}

/** A dialog that asks for a value if the change needs one, and makes the change. */
class Change {
  constructor(name, target, { name: action, text, field, value }) {
    Object.assign(this, { target, action, text, field, value: value ?? field?.value ?? "", plan: null, error: "", busy: false });
    this.dialog = openDialog(`${text}: ${name}`);
    this.update();
    this.dialog.element.querySelector("input")?.select();
  }

  request() {
    return { ...this.target, action: this.action, value: this.value };
  }

  /** Whether the dialog shows the command for the present value. */
  get isShown() {
    return this.plan?.value === this.value;
  }

  /** Read the command and the effect of the change. */
  async update() {
    const asked = this.value;
    this.show();
    const answer = await post("/plan", this.request()).then(
      (plan) => ({ plan: { ...plan, value: asked }, error: "" }),
      ({ message }) => ({ plan: null, error: message }),
    );
    if (asked !== this.value) return;
    Object.assign(this, answer);
    this.show();
  }

  async run(event) {
    event.preventDefault();
    if (!this.isShown || this.busy) return;
    this.busy = true;
    this.show();
    try {
      await post("/change", { ...this.request(), command: this.plan.command });
      this.dialog.close();
      report(`${this.plan.continues ? "Started" : "Done"}: ${this.plan.command}`);
    } catch ({ message }) {
      Object.assign(this, { busy: false, error: message });
      this.show();
    }
  }

  show() {
    const { plan, field, error, busy, text } = this;
    this.dialog.show(
      h(
        "form",
        { onsubmit: (event) => this.run(event) },
        field && h("label", {}, field.label, this.input()),
        h("p", {}, plan?.effect ?? ""),
        plan?.notes &&
          h("ul", { class: "notes" }, plan.notes.map(({ text, spans }) => h("li", {}, text ?? markedUp(spans)))),
        plan && command(plan.command),
        error && h("p", { class: "tone bad", role: "alert" }, error),
        h(
          "div",
          { class: "buttons" },
          h("button", { type: "button", onclick: this.dialog.close }, "Cancel"),
          h("button", { type: "submit", class: plan?.risky && "risky", disabled: !this.isShown || busy }, text),
        ),
      ),
    );
  }

  input() {
    const change = ({ target }) => {
      this.value = target.type === "checkbox" ? (target.checked ? "on" : "") : target.value;
      this.update();
    };
    const fill = (element) => (element.value = this.value);
    return h("input", { type: this.field.kind, min: this.field.kind === "number" && "0", own: fill, oninput: change });
  }
}

/** Show the result of a change for some seconds. */
export function report(text) {
  const result = document.getElementById("result");
  draw(result, h("p", {}, text));
  clearTimeout(clearing);
  clearing = setTimeout(() => draw(result), REPORT);
}
