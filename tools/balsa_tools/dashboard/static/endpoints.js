// What stands behind a service, and whether that is well. Pure.

import { number } from "./format.js";

/** Returns a Map of namespace/name → the service's endpoints, each with the names of the `ports` that it serves. */
export function pointsByService(world) {
  const found = new Map();
  for (const slice of world.rows("endpointslices").values()) {
    const key = `${slice.ns}/${slice.service}`;
    found.set(key, (found.get(key) ?? []).concat(slice.points.map((point) => ({ ...point, ports: slice.ports }))));
  }
  return found;
}

/** The endpoints that get a service's traffic. A pod that has none of the named target ports gets none. */
export const serving = (service, points) => (service.ports?.length ? points.filter((point) => point.ports.length) : points);

/** Returns { tone, text }. */
export function health(service, selected = []) {
  const points = serving(service, selected);
  const ready = points.filter((point) => point.ready).length;
  const unserved = service.ports?.find(({ name }) => !points.some((point) => point.ports.includes(name)));
  if (points.length && unserved) return { tone: "bad", text: `none for port ${unserved.port}` };
  if (points.length) {
    return { tone: ready === points.length ? "ok" : ready ? "busy" : "bad", text: `${number(ready)} of ${number(points.length)} ready` };
  }
  if (service.type === "ExternalName") return { tone: "done", text: "DNS alias" };
  if (service.ns === "kube-system" && service.name === "kube-dns") return { tone: "ok", text: "served by nodes" };
  return { tone: "bad", text: "no endpoints" };
}

/** 80 → 8080, or 53/UDP. `servedAt`: the port that a rootless load balancer has in its place. */
export function portText({ port, target, protocol, servedAt }) {
  const outside = servedAt ? ` (served at ${servedAt})` : "";
  return `${port}${protocol === "TCP" ? "" : `/${protocol}`}${outside}${target && target !== port ? ` → ${target}` : ""}`;
}
