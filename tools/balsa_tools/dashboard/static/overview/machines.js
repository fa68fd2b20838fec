// The control-plane machines, and how many of them the cluster could lose. It is hidden on a single machine.

import { element, keyed, setPill, setText } from "../dom.js";

const COLUMNS = ["Machine", "Address", "State", "Store", "Parts"];

export class Machines {
  constructor(world) {
    this.world = world;
    this.verdict = element("span.pill");
    this.rows = element("tbody");
    const head = element("thead", {}, element("tr", {}, COLUMNS.map((title) => element("th", { scope: "col" }, title))));
    this.node = element("section.card.machines", { hidden: true },
      element("header", {}, element("h2", {}, "Machines"), this.verdict),
      element("table", { "aria-label": "Control-plane machines" }, head, this.rows));
  }

  draw() {
    const servers = this.world.rows("gauges").get("servers");
    this.node.hidden = !servers;
    if (!servers) return;
    const tone = !servers.machines.every((each) => each.isWell) ? "bad" : servers.tolerated > 0 ? "ok" : "done";
    setPill(this.verdict, tone, servers.verdict.replace("the control plane ", ""));
    keyed(this.rows, servers.machines, (each) => each.name, line, (tr, each) => fill(tr, each, servers.own));
  }
}

function line() {
  const cells = COLUMNS.slice(1).map((title) => element("td", { "data-title": title }, title === "State" ? element("span.pill") : null));
  return element("tr", {}, element("th", { scope: "row" }), cells);
}

function fill({ cells }, machine, own) {
  const parts = Object.entries(machine.parts).map(([name, count]) => (count > 1 ? `${name} × ${count}` : name));
  setText(cells[0], machine.name === own ? `${machine.name} (this one)` : machine.name);
  setText(cells[1], machine.address);
  setPill(cells[2].firstChild, machine.isWell ? "ok" : "bad", machine.state);
  setText(cells[3], machine.store || "–");
  setText(cells[4], [parts.join(", "), ...machine.problems].join("; ") || "–");
}
