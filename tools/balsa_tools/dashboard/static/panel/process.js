// The end of a process's own log.

import { ask } from "../connection.js";
import { element } from "../dom.js";
import { LogView } from "../logview.js";

const INTERVAL_MS = 1500;

export class ProcessLog {
  constructor({ row }) {
    this.name = row.name;
    this.text = new LogView(`Log of ${row.name}`);
    this.state = element("span.muted", { role: "status" });
    this.node = element("div.filled", {}, element("div.tools", {}, this.text.tools, this.state), this.text.node);
    this.last = "";
    this.#load();
  }

  close() {
    clearTimeout(this.timer);
    this.isClosed = true;
  }

  async #load() {
    try {
      const text = await (await ask(`log/${encodeURIComponent(this.name)}`)).text();
      if (text.startsWith(this.last)) this.text.append(text.slice(this.last.length));
      else this.text.clear(text);
      this.last = text;
      this.state.textContent = text ? "" : "The log is empty.";
    } catch (error) {
      this.state.textContent = error.message;
    }
    if (!this.isClosed) this.timer = setTimeout(() => this.#load(), INTERVAL_MS);
  }
}
