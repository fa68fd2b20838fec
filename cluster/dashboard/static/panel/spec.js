// The whole object as YAML, without the bookkeeping of who manages which field, as in `kubectl get -o yaml`.

import { element, setText } from "../dom.js";
import { readObject } from "../reading.js";
import { yaml } from "../yaml.js";

export class Spec {
  constructor({ world, kind, row }) {
    Object.assign(this, { world, kind, row });
    this.text = element("pre.text", { tabindex: "0", "aria-label": "YAML" }, "Loading …");
    this.copy = element("button.small", { onclick: () => this.#copy() }, "Copy");
    this.again = element("button.small", { onclick: () => this.#load(), hidden: true }, "It has changed: show again");
    this.node = element("div.filled", {}, element("div.tools", {}, this.copy, this.again), this.text);
    this.#load();
  }

  update(row, changes, isTouched) {
    if (isTouched) this.again.hidden = false; // it does not change under the eyes of who reads
  }

  async #load() {
    this.again.hidden = true;
    try {
      const object = await readObject(this.world, this.kind, this.row);
      delete object.metadata.managedFields;
      setText(this.text, yaml(object));
    } catch (error) {
      setText(this.text, error.message);
    }
  }

  async #copy() {
    await navigator.clipboard.writeText(this.text.textContent);
    setText(this.copy, "Copied");
  }
}
