// Services: where each is reached, and the pods behind it. Who may reach it stands in its panel.

import { element } from "../dom.js";
import { Filter } from "../filter.js";
import { number } from "../format.js";
import { Grid } from "../grid.js";

export class ServicesView {
  constructor({ world, open }) {
    this.world = world;
    this.behind = new Map(); // namespace/name → points
    const points = (row) => this.behind.get(`${row.ns}/${row.name}`) ?? [];
    const ready = (row) => points(row).filter((point) => point.ready).length;
    this.grid = new Grid({
      label: "Services",
      open: (id) => open("services", id),
      columns: [
        { title: "Name", width: "minmax(5rem, 2fr)", text: (row) => row.name, key: (row) => row.name },
        { title: "Namespace", width: "minmax(5rem, 1fr)", wide: true, text: (row) => row.ns, key: (row) => row.ns },
        { title: "Type", width: "7rem", wide: true, text: (row) => row.type, key: (row) => row.type },
        { title: "Address", width: "minmax(7rem, 1.4fr)", text: (row) => [...row.outside, row.ip].filter(Boolean).join(", ") },
        { title: "Ports", width: "minmax(6rem, 1.4fr)", text: (row) => row.ports.map(portText).join(", ") },
        {
          title: "Ready pods", width: "6rem", key: ready, text: (row) =>
            !row.selects && !points(row).length ? "–" : `${number(ready(row))} of ${number(points(row).length)}`,
        },
      ],
    });
    this.filter = new Filter("Filter by name, type, address", () => this.update(null), (opens) => this.grid.enter(opens));
    const note = element("p.muted.note", {}, "Open a service to see the pods behind it, and who may reach it.");
    this.node = element("div.view.services", {}, element("div.tools", {}, note, this.filter.node), this.grid.node);
  }

  show() {
    this.update(null);
  }

  update(changes) {
    if (changes && !changes.some(({ kind }) => kind === "services" || kind === "endpointslices")) return;
    this.behind = pointsByService(this.world);
    const state = this.world.states.services;
    const nothing = state?.state === "refused" ? state.message : state?.state === "loading" ? "Loading …" : "There are no services.";
    const matches = (row) => this.filter.matches(() => `${row.ns}/${row.name} ${row.type} ${row.ip} ${row.outside}`);
    this.grid.reset(this.world.rows("services"), matches, this.filter.words.length ? "Nothing matches the filter." : nothing);
  }
}

export function pointsByService(world) {
  const found = new Map();
  for (const slice of world.rows("endpointslices").values()) {
    const key = `${slice.ns}/${slice.service}`;
    found.set(key, (found.get(key) ?? []).concat(slice.points));
  }
  return found;
}

/** 80 → 8080, on every node 30080. */
export function portText({ port, target, protocol, nodePort }) {
  const kind = protocol === "TCP" ? "" : `/${protocol}`;
  return `${port}${kind}${target && target !== port ? ` → ${target}` : ""}${nodePort ? ` (node ${nodePort})` : ""}`;
}
