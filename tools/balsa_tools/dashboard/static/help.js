// What the keys do, and what the signs mean.

import { element } from "./dom.js";

const KEYS = [
  ["0 … 7", "the views"], ["/", "to the filter"], ["↑ ↓ Enter", "through a list, and open"],
  ["← →", "in a list: sort by another column"], ["T", "to the time, then ← → through it"],
  ["Esc", "leave the filter, close the object"], ["L", "back to the present"], ["?", "this help"],
];
const SIGNS = [["ok", "runs"], ["busy", "is on its way, or not ready"], ["bad", "fails"], ["done", "has finished"]];

export function showHelp() {
  const on = element("input", {
    type: "checkbox", checked: localStorage.getItem("balsa-keys") !== "off",
    onchange: ({ target }) => localStorage.setItem("balsa-keys", target.checked ? "on" : "off"),
  });
  const dialog = element("dialog", { "aria-label": "Keys and signs", onclose: () => dialog.remove() },
    element("h2", {}, "Keys"),
    element("dl", {}, KEYS.flatMap(([key, text]) => [element("dt", {}, element("kbd", {}, key)), element("dd", {}, text)])),
    element("label", {}, on, " Single letters and digits are keys"),
    element("h2", {}, "Signs"),
    element("dl", {}, SIGNS.flatMap(([tone, text]) => [element("dt", {}, element("span.dot", { "data-tone": tone })), element("dd", {}, text)])),
    element("button", { onclick: () => dialog.close() }, "Close"));
  document.body.append(dialog);
  dialog.showModal();
}
