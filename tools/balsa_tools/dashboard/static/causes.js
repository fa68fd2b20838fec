// The answer of `balsa why` as a tree.

import { dot, element, prose } from "./dom.js";

/** `name(about)`: what stands for the first object in place of its name, such as a link. */
export function causeItem({ about, says, healthy, facts, log, because }, name = (text) => element("b", {}, text)) {
  return element("li.cause", {}, dot(healthy ? "ok" : "bad"), name(about), prose(` ${says}`),
    facts.length ? element("ul.plain", {}, facts.map((fact) => element("li.muted", {}, prose(fact)))) : null,
    log?.length ? element("pre", { "aria-label": "Its last lines" }, log.join("\n")) : null,
    because.length ? element("ul", {}, because.map((each) => causeItem(each))) : null);
}

/** Says what was found at a URL. Only one that has answered is a link. */
export function finding({ says, link, fails }) {
  if (!link) return element(fails ? "span.problem" : "span", {}, says);
  const at = says.indexOf(link);
  const anchor = element("a", { href: link, target: "_blank", rel: "noopener noreferrer" }, `${link} ↗`);
  return element("span", {}, says.slice(0, at), anchor, says.slice(at + link.length));
}
