// An object's own fields, for the overview: age, labels, containers, conditions.

import { element } from "../dom.js";
import { duration } from "../format.js";

/** A custom resource may have anything under the usual names. */
export function facts({ metadata, data, ...rest }, world) {
  const [spec, status] = [rest.spec ?? {}, rest.status ?? {}];
  const age = (text) => (text ? `${duration(world.now() / 1000 - Date.parse(text) / 1000)} ago` : "–");
  const pairs = [
    ["Created", `${age(metadata.creationTimestamp)}, ${metadata.creationTimestamp}`],
    ["Node", spec.nodeName], ["Address", status.podIP ?? spec.clusterIP], ["Service account", spec.serviceAccountName],
    ["Labels", Object.entries(metadata.labels ?? {}).map((pair) => element("span.label", {}, pair.join("=")))],
    ["Keys", Object.keys(data ?? {}).map((key) => element("span.label", {}, key))],
  ].filter(([, value]) => value?.length);
  const made = [element("h3", {}, "State"), definitions(pairs)];
  const containers = [spec.initContainers, spec.containers].filter(Array.isArray).flat();
  if (containers.length) {
    const statuses = [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])];
    made.push(table("Containers", ["Name", "Image", "State", "Restarts"], containers.map(({ name, image }) => {
      const found = statuses.find((each) => each.name === name);
      return [name, image, containerState(found?.state), found?.restartCount ?? 0];
    })));
  }
  if (Array.isArray(status.conditions) && status.conditions.length) {
    made.push(table("Conditions", ["Type", "Status", "Since", "Reason"], status.conditions.map((each) =>
      [each.type, each.status, age(each.lastTransitionTime), [each.reason, each.message].filter(Boolean).join(": ")])));
  }
  return made;
}

/** The plain values of a kind that the page knows nothing about. */
export function fields({ apiVersion, kind, spec, status, ...rest }) {
  return Object.entries({ Details: rest, Spec: spec, Status: status }).flatMap(([title, part]) => {
    const pairs = Object.entries(part ?? {}).filter(([, value]) => typeof value !== "object");
    return pairs.length && typeof part === "object" ? [element("h3", {}, title), definitions(pairs)] : [];
  });
}

const definitions = (pairs) => element("dl", {}, pairs.flatMap(([name, value]) => [element("dt", {}, name), element("dd", {}, value)]));

function containerState(state = {}) {
  const [name, details] = Object.entries(state)[0] ?? ["waiting", {}];
  const exit = details.exitCode !== undefined ? ` (exit ${details.exitCode})` : "";
  return `${details.reason ?? name}${exit}${details.message ? `: ${details.message}` : ""}`;
}

function table(title, heads, rows) {
  return element("div", {}, element("h3", {}, title), element("div.scroll", {}, element("table", { "aria-label": title },
    element("thead", {}, element("tr", {}, heads.map((head) => element("th", { scope: "col" }, head)))),
    element("tbody", {}, rows.map((row) => element("tr", {}, row.map((cell) => element("td", {}, String(cell)))))))));
}
