// What a pod's containers write, as they write it. A workload offers its pods.

import { ask, askJson } from "../connection.js";
import { element, withClusterName } from "../dom.js";
import { LogView } from "../logview.js";
import { apiPath, find, podsOf } from "../objects.js";

const LINES = 1000;

export class Logs {
  constructor({ world, kind, id, row }) {
    Object.assign(this, { world, kind, id });
    this.pod = element("select", { "aria-label": "Pod", hidden: true, onchange: () => this.#start({ ns: row.ns, name: this.pod.value }) });
    this.text = new LogView("Log");
    this.container = element("select", { "aria-label": "Container", onchange: () => this.#follow() });
    this.previous = element("input", { type: "checkbox", onchange: () => this.#follow() });
    this.state = element("span.muted", { role: "status" });
    this.node = element("div.filled", {},
      element("div.tools", {}, this.pod, this.container, this.text.tools, element("label", {}, this.previous, " Before its last restart"), this.state), this.text.node);
    if (kind === "pods") this.#start(row);
    else this.update();
  }

  /** The chosen pod stays in the list when it goes, so that its last lines can be read. */
  update(_row, changes) {
    if (changes && !changes.some(({ kind }) => kind === "pods")) return;
    this.#followNextRun();
    if (this.kind === "pods") return;
    const pods = podsOf(this.world, this.kind, this.id);
    if (!this.row && !pods.length) return this.text.clear("It has no pods.");
    const chosen = this.row ?? pods[0];
    const names = [...new Set([...pods, chosen].map((each) => each.name))].sort();
    if (String(names) !== String(this.names)) this.pod.replaceChildren(...names.map((name) => element("option", {}, name)));
    this.names = names;
    Object.assign(this.pod, { value: chosen.name, hidden: false });
    if (!this.row) this.#start(chosen);
  }

  /** The stream of a log ends with its container's run. So it is opened again when the pod's state changes. */
  #followNextRun() {
    if (this.hasEnded && this.world.isLive && ![this.run, null].includes(this.#run())) this.#follow();
  }

  #run() {
    const row = find(this.world, "pods", this.row.ns, this.row.name)?.[1];
    return row && row.state !== "Terminating" ? `${row.restarts} ${row.state}` : null;
  }

  close() {
    this.isClosed = true;
    this.reading?.abort();
  }

  async #start(row) {
    this.reading?.abort();
    this.hasEnded = false;
    this.row = row;
    this.path = apiPath("pods", row);
    try {
      const { spec } = await askJson(this.path);
      if (row !== this.row) return;
      const names = [...spec.containers, ...(spec.initContainers ?? [])].map((each) => each.name);
      this.container.replaceChildren(...names.map((name) => element("option", {}, name)));
      this.#follow();
    } catch (error) {
      if (row !== this.row) return;
      const { ns, name } = row;
      this.text.clear(error.status === 404 ? withClusterName(`The pod is gone. Its log is kept: balsa logs ${name} --namespace ${ns}`) : error.message);
    }
  }

  async #follow() {
    this.reading?.abort();
    if (this.isClosed) return;
    const reading = (this.reading = new AbortController());
    const query = new URLSearchParams({ container: this.container.value, tailLines: LINES, timestamps: true, follow: !this.previous.checked, previous: this.previous.checked });
    this.hasEnded = false;
    this.run = this.#run();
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
    if (reading.signal.aborted) return;
    this.hasEnded = true;
    this.#followNextRun();
  }
}
