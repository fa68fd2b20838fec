// What a pod's containers write, as they write it.

import { ask, askJson } from "../connection.js";
import { element } from "../dom.js";
import { LogView } from "../logview.js";
import { apiPath } from "../objects.js";

const LINES = 1000;

export class Logs {
  constructor({ row }) {
    this.path = apiPath("pods", row);
    this.row = row;
    this.text = new LogView("Log");
    this.container = element("select", { "aria-label": "Container", onchange: () => this.#follow() });
    this.previous = element("input", { type: "checkbox", onchange: () => this.#follow() });
    this.state = element("span.muted", { role: "status" });
    this.node = element("div.filled", {},
      element("div.tools", {}, this.container, this.text.tools, element("label", {}, this.previous, " Before its last restart"), this.state), this.text.node);
    this.#start();
  }

  close() {
    this.isClosed = true;
    this.reading?.abort();
  }

  async #start() {
    try {
      const { spec } = await askJson(this.path);
      const names = [...spec.containers, ...(spec.initContainers ?? [])].map((each) => each.name);
      this.container.replaceChildren(...names.map((name) => element("option", {}, name)));
      this.#follow();
    } catch (error) {
      const { ns, name } = this.row;
      this.text.clear(error.status === 404 ? `The pod is gone. Its log is kept: balsa logs ${name} --namespace ${ns}` : error.message);
    }
  }

  async #follow() {
    this.reading?.abort();
    if (this.isClosed) return;
    const reading = (this.reading = new AbortController());
    const query = new URLSearchParams({ container: this.container.value, tailLines: LINES, timestamps: true, follow: !this.previous.checked, previous: this.previous.checked });
    this.text.clear();
    this.state.textContent = "";
    try {
      const answer = await ask(`${this.path}/log?${query}`, { signal: reading.signal });
      const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
      for (let part = await reader.read(); !part.done; part = await reader.read()) this.text.append(part.value);
      if (reading.signal.aborted) return;
      this.text.end();
      this.state.textContent = this.text.lines.length ? "The log has ended." : "The log is empty.";
    } catch (error) {
      if (!reading.signal.aborted) this.state.textContent = error.message;
    }
  }
}
