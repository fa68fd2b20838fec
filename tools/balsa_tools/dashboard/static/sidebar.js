// The way between the views, and to the kinds that are listed most often: built-in ones, and the cluster's own.

import { element, keyed } from "./dom.js";
import { icon } from "./icons.js";

const USUAL = [
  ["deployments", "Deployments"], ["configmaps", "ConfigMaps"], ["secrets", "Secrets"], ["persistentvolumeclaims", "Volume claims"],
  ["ingresses.networking.k8s.io", "Ingresses"], ["namespaces", "Namespaces"], ["events", "Events"],
];
const MAX_CUSTOM = 12; // the view offers all of them

export class Sidebar {
  /** `views`: name → { title, icon, key }. */
  constructor(views, showHelp) {
    const links = Object.entries(views).map(([name, view]) =>
      element("a", { href: `#/${name}`, "aria-keyshortcuts": view.key }, icon(view.icon), element("span", {}, view.title), element("kbd", { "aria-hidden": "true" }, view.key)));
    this.custom = element("div");
    this.customTitle = element("p", { hidden: true }, "Custom resources");
    this.node = element("div.sidebar", {},
      element("a.brand", { href: "#/overview" }, element("span.logo"), "Balsa"),
      element("nav.views", { "aria-label": "Views" }, links),
      element("nav.kinds", { "aria-label": "Kinds" }, USUAL.map(kindLink), this.customTitle, this.custom),
      element("button.help", { onclick: showHelp, "aria-label": "Keys and signs" }, icon("help"), element("span", {}, "Keys and signs")));
  }

  offer(catalog) {
    const kinds = [...catalog.values()].filter((each) => each.isCustom).slice(0, MAX_CUSTOM);
    this.customTitle.hidden = !kinds.length;
    keyed(this.custom, kinds, (each) => each.id, (each) => kindLink([each.id, each.kind]), () => {});
  }

  mark(view, kind) {
    for (const link of this.node.querySelectorAll("nav a")) {
      if ([`#/${view}`, `#/${view}/${kind}`].includes(link.hash)) link.setAttribute("aria-current", "page");
      else link.removeAttribute("aria-current");
    }
  }
}

const kindLink = ([id, title]) => element("a", { href: `#/resources/${id}` }, title);
