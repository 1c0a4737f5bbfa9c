// Commands to copy.

import { h } from "./dom.js";

/** Draw a command with a button that copies it. */
export function command(text) {
  const copy = async ({ currentTarget }) => {
    await navigator.clipboard.writeText(text);
    currentTarget.classList.add("done");
    setTimeout(() => currentTarget.classList.remove("done"), 1500);
  };
  const button = h("button", { type: "button", onclick: copy, "aria-label": `Copy ${text}`, title: "Copy" });
  return h("span", { class: "command" }, h("code", {}, text), button);
}

/** Draw a text that contains commands. `spans` are texts, and objects with a command. */
export function withCommands(spans) {
  return spans.map((span) => (span.command ? command(span.command) : span));
}
