// The machine: every process of the cluster, where the store's members are in their log, and faults by a click.

import { announce, element, keyed, setText } from "../dom.js";
import { ask } from "../connection.js";
import { duration, number, size } from "../format.js";

const HEADS = ["Process", "Role", "State", "Memory", "CPU", "Uptime", "Restarts", "Last exit", ""];
const DONE = { kill: "killed", pause: "paused", resume: "resumed" };

export class MachineView {
  constructor({ world, open }) {
    this.world = world;
    this.open = open;
    this.store = element("tbody");
    this.processes = element("tbody");
    this.total = element("p.muted");
    this.problem = element("p.problem", { role: "alert", hidden: true });
    const heads = (titles) => element("thead", {}, element("tr", {}, titles.map((title) => element("th", { scope: "col" }, title))));
    this.summary = element("p.muted");
    this.refusal = element("p.problem", { role: "alert" });
    this.node = element(
      "div.view.page",
      {},
      this.problem,
      element("h2", {}, "Store"),
      this.summary,
      element("div.scroll", {}, element("table", { "aria-label": "Members of the store" },
        heads(["Member", "Role", "Term", "Log position", "Behind", "Applied", "Revision", "Size"]), this.store)),
      element("h2", {}, "Processes"),
      this.refusal,
      element("div.scroll", {}, element("table", { "aria-label": "Processes" }, heads(HEADS), this.processes)),
      this.total,
    );
  }

  show() {
    this.update(null);
  }

  tick() {
    this.update(null);
  }

  update(changes) {
    if (changes && !changes.some(({ kind }) => kind === "processes" || kind === "gauges")) return;
    const rows = [...this.world.rows("processes").values()];
    const gauges = this.world.rows("gauges").get("machine") ?? {};
    const state = this.world.states.processes;
    const isUnknown = !this.world.isLive && this.world.moment < this.world.about.began;
    this.problem.hidden = !state?.message && !isUnknown;
    setText(this.problem, isUnknown ? "Processes are known only since the dashboard started; this is their first state." : state?.message);
    this.#showStore(rows.filter((row) => row.component === "store"), gauges);
    keyed(this.processes, rows, (row) => row.name, (row) => this.#makeProcess(row), (line, row) =>
      this.#fillProcess(line, row, gauges[row.name]));
    const memory = rows.reduce((sum, row) => sum + (gauges[row.name]?.memory ?? 0), 0);
    setText(this.total, `${number(rows.length)} processes, ${size(memory)}`);
  }

  #showStore(members, gauges) {
    const logs = members.map((row) => gauges[row.name]?.log).filter(Boolean);
    const newest = Math.max(0, ...logs.map((log) => log.index));
    const leader = members.find((row) => row.role === "leader");
    const majority = Math.floor(members.length / 2) + 1;
    const text = leader
      ? `${leader.name} leads. ${logs.length} of ${members.length} members answer; ${majority} have to.`
      : `No member leads. ${logs.length} of ${members.length} members answer; ${majority} have to.`;
    setText(this.summary, members.length ? text : "");
    keyed(this.store, members, (row) => row.name,
      (row) => line(element("button.link", { onclick: () => this.open("processes", row.name) }, row.name), 7),
      (tr, row) => {
        const log = gauges[row.name]?.log;
        const cells = log
          ? [row.role, log.term, number(log.index), newest - log.index || "–", number(log.applied), number(log.revision), size(log.size)]
          : [row.state === "running" ? "does not answer" : row.state, "", "", "", "", "", ""];
        fill(tr, cells);
        tr.cells[1].dataset.tone = log && row.state === "running" ? "ok" : "bad";
      });
  }

  #makeProcess(row) {
    const act = (name, verb) =>
      element("button.small", { "data-verb": verb, onclick: ({ target }) => this.#signal(name, target.dataset.verb) });
    const made = line(element("button.link", { onclick: () => this.open("processes", row.name) }, row.name), 8);
    if (this.world.about.isOwner) {
      made.lastChild.append(act(row.name, "kill"), act(row.name, "pause"));
    }
    made.lastChild.className = "actions";
    return made;
  }

  #fillProcess(tr, row, gauges = {}) {
    const uptime = row.started ? duration(this.world.now() / 1000 - row.started) : "";
    const state = [row.state, row.silent && "silent", row.faults].filter(Boolean).join(", ");
    fill(tr, [row.role, state, size(gauges.memory), gauges.cpu ? `${(gauges.cpu * 100).toFixed(0)} %` : "–", uptime, row.restarts || "–", row.lastExit || "–"]);
    tr.cells[2].dataset.tone = row.tone;
    for (const button of tr.lastChild.children) {
      if (button.dataset.verb !== "kill") button.dataset.verb = row.state === "paused" ? "resume" : "pause";
      setText(button, VERBS[button.dataset.verb]);
      button.setAttribute("aria-label", `${button.textContent} ${row.name}`);
      button.disabled = !this.world.isLive || !row.pid;
    }
  }

  async #signal(name, verb) {
    try {
      await ask(`machine/${encodeURIComponent(name)}/${verb}`, { method: "POST" });
      announce(`${name} was ${DONE[verb]}`);
      setText(this.refusal, "");
    } catch (error) {
      setText(this.refusal, error.message);
    }
  }
}

const VERBS = { kill: "Kill", pause: "Pause", resume: "Resume" };

function line(head, cells) {
  return element("tr", {}, element("th", { scope: "row" }, head), Array.from({ length: cells }, () => element("td")));
}

function fill(tr, texts) {
  texts.forEach((text, at) => setText(tr.cells[at + 1], text));
}
