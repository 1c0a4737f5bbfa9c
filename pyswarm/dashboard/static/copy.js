// Commands to copy, and texts that contain them.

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

/** Draw the pieces of a text: words, commands to copy, other code, and links to the manual. */
export function markedUp(spans) {
  return spans.map((span) => {
    if (span.command) return command(span.command);
    if (span.code) return h("code", {}, span.code);
    return span.href ? h("a", { href: span.href, target: "_blank" }, span.text) : span;
  });
}
