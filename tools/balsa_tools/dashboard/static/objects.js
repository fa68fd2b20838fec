// Objects by their place in the API, and who made whom. Pure, but for the world that is read.

export const ROOTS = {
  pods: "api/v1", nodes: "api/v1", services: "api/v1", namespaces: "api/v1",
  deployments: "apis/apps/v1", replicasets: "apis/apps/v1", statefulsets: "apis/apps/v1", daemonsets: "apis/apps/v1",
  jobs: "apis/batch/v1", cronjobs: "apis/batch/v1",
};
export const SINGULAR = {
  pods: "pod", nodes: "node", services: "service", deployments: "deployment", replicasets: "replicaset",
  statefulsets: "statefulset", daemonsets: "daemonset", jobs: "job", cronjobs: "cronjob", processes: "process",
  namespaces: "namespace",
};
export const OWNED = ["deployments", "replicasets", "statefulsets", "daemonsets", "cronjobs", "jobs", "pods"];
const MAX_CHILDREN = 100;

/** Where the API serves a kind: { root, resource }; undefined if that is not known. */
export const placeOf = (kind, catalog) => (Object.hasOwn(ROOTS, kind) ? { root: ROOTS[kind], resource: kind } : catalog?.get(kind));

export const listPath = ({ root, resource }, ns) => `k8s/${root}/${ns ? `namespaces/${encodeURIComponent(ns)}/` : ""}${resource}`;

export const apiPath = (kind, row, catalog) => `${listPath(placeOf(kind, catalog), row.ns)}/${encodeURIComponent(row.name)}`;

/** An object without a row has no `uid`, and goes by the name of its kind. */
export function eventsPath(kind, row, uid, catalog) {
  const within = row.ns || "default";
  const about = uid && kind !== "nodes" ? `involvedObject.uid=${uid}` : `involvedObject.kind=${catalog.get(kind)?.kind ?? "Node"},involvedObject.name=${row.name}`;
  return `k8s/api/v1/namespaces/${encodeURIComponent(within)}/events?limit=500&fieldSelector=${encodeURIComponent(about)}`;
}

/** Which row has this name: [id, row], or null. */
export function find(world, kind, ns, name) {
  for (const entry of world.rows(kind)) if (entry[1].name === name && (entry[1].ns ?? "") === ns) return entry;
  return null;
}

function kindOf(world, uid) {
  return uid ? OWNED.find((kind) => world.rows(kind).has(uid)) : undefined;
}

/** From the one that nobody owns down to what it made: { kind, id, row, children, more }. */
export function ownerTree(world, kind, id) {
  let top = { kind, id };
  for (let depth = 0; depth < OWNED.length; depth++) {
    const owner = world.rows(top.kind).get(top.id)?.owner;
    const ownerKind = kindOf(world, owner);
    if (!ownerKind) break;
    top = { kind: ownerKind, id: owner };
  }
  return branch(world, top.kind, top.id, childrenByOwner(world));
}

/** The rows of a workload's pods: failing ones first, then the newest. */
export function podsOf(world, kind, id) {
  const below = (each) => (each.kind === "pods" ? [each.row] : each.children.flatMap(below));
  return below(branch(world, kind, id, childrenByOwner(world))).sort((a, b) => (b.tone === "bad") - (a.tone === "bad") || b.made - a.made);
}

function childrenByOwner(world) {
  const found = new Map();
  for (const kind of OWNED) {
    for (const [id, row] of world.rows(kind)) {
      if (!row.owner) continue;
      const siblings = found.get(row.owner);
      if (siblings) siblings.push([kind, id]);
      else found.set(row.owner, [[kind, id]]);
    }
  }
  return found;
}

function branch(world, kind, id, byOwner) {
  const all = byOwner.get(id) ?? [];
  const children = all.slice(0, MAX_CHILDREN).map((child) => branch(world, ...child, byOwner));
  return { kind, id, row: world.rows(kind).get(id), children, more: all.length - children.length };
}
