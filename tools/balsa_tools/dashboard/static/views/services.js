// Services: where each is reached, and the pods behind it. Who may reach it stands in its panel.

import { element, pill } from "../dom.js";
import { health, pointsByService, portText } from "../endpoints.js";
import { Filter, NamespaceChoice } from "../filter.js";
import { Grid } from "../grid.js";

const ROW_HEIGHT = 56; // two lines on a narrow screen

export class ServicesView {
  constructor({ world, open }) {
    this.world = world;
    this.behind = new Map(); // namespace/name → points
    const state = (row) => health(row, this.behind.get(`${row.ns}/${row.name}`));
    this.grid = new Grid({
      label: "Services",
      rowHeight: ROW_HEIGHT,
      open: (id) => open("services", id),
      columns: [
        { title: "Name", width: "minmax(5rem, 1.5fr)", text: (row) => row.name, key: (row) => row.name },
        { title: "Namespace", width: "minmax(5rem, 1fr)", wide: true, text: (row) => row.ns, key: (row) => row.ns },
        { title: "Type", width: "7.5rem", wide: true, text: (row) => row.type, key: (row) => row.type },
        { title: "Address", width: "minmax(7rem, 1.2fr)", text: (row) => [...row.outside, row.ip].filter(Boolean).join(", ") },
        { title: "Ports", width: "minmax(6rem, 2fr)", text: (row) => JSON.stringify(row.ports), render: (row) => ports(row.ports) },
        {
          title: "Endpoints", width: "9.5rem", key: (row) => state(row).tone, text: (row) => state(row).text,
          render: (row, text) => pill(state(row).tone, text),
        },
      ],
    });
    this.namespace = new NamespaceChoice(world, () => this.update(null));
    this.filter = new Filter("Filter: a name, or app=web", () => this.update(null), (opens) => this.grid.enter(opens));
    const note = element("p.muted.note", {}, "Open a service to see the pods behind it, and who may reach it.");
    this.node = element("div.view.services", {},
      element("div.tools", {}, this.namespace.node, note, this.filter.node), element("section.card.side", {}, this.grid.node));
  }

  show() {
    this.update(null);
  }

  update(changes) {
    this.namespace.update(changes);
    if (changes && !changes.some(({ kind }) => kind === "services" || kind === "endpointslices")) return;
    this.behind = pointsByService(this.world);
    const state = this.world.states.services;
    const nothing = state?.state === "refused" ? state.message : state?.state === "loading" ? "Loading …" : "There are no services.";
    const matches = (row) =>
      this.namespace.matches(row) && this.filter.matches(() => `${row.ns}/${row.name} ${row.type} ${row.ip} ${row.outside}`, row.labels);
    this.grid.reset(this.world.rows("services"), matches, this.filter.isSet ? "Nothing matches the filter." : nothing);
  }
}

/** A service's ports. Its URLs are in its panel, where they are tried. */
export function ports(all) {
  return all.map((port) => element("span.port", {}, portText(port), port.nodePort ? ` node port ${port.nodePort}` : null));
}
