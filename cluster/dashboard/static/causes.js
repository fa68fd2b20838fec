// The answer of `balsa why` as a tree.

import { dot, element } from "./dom.js";

/** `name(about)`: what stands for the first object in place of its name, such as a link. */
export function causeItem({ about, says, healthy, facts, log, because }, name = (text) => element("b", {}, text)) {
  return element("li.cause", {}, dot(healthy ? "ok" : "bad"), name(about), ` ${says}`,
    facts.length ? element("ul.plain", {}, facts.map((fact) => element("li.muted", {}, fact))) : null,
    log?.length ? element("pre", { "aria-label": "Its last lines" }, log.join("\n")) : null,
    because.length ? element("ul", {}, because.map((each) => causeItem(each))) : null);
}
