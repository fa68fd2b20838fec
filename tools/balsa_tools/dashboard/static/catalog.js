// Every kind that the API serves, from discovery, and its lists as the server's tables. Pure.
//
// A kind goes by its resource where the page has rows of it (`deployments`), else by resource and group (`sites.example.com`).

const MIN_COLUMN_CHARS = 4;
const MAX_COLUMN_CHARS = 60;
const FOREIGN_KUBERNETES_GROUPS = ["gateway.networking.k8s.io", "snapshot.storage.k8s.io"];

/** `documents`: the answers of aggregated discovery. `roots`: the kinds with rows, and where they are served.
 * Returns a Map of id → { id, kind, resource, group, root, isNamespaced, isCustom }, of each kind in its preferred version. */
export function kindsOf(documents, roots) {
  const found = new Map();
  for (const { metadata, versions = [] } of documents.flatMap((each) => each.items ?? [])) {
    const group = metadata?.name ?? "";
    for (const { version, resources = [] } of versions) {
      const root = group ? `apis/${group}/${version}` : `api/${version}`;
      for (const { resource, responseKind, scope, verbs } of resources) {
        const id = !group || roots[resource]?.split("/")[1] === group ? resource : `${resource}.${group}`;
        if (found.has(id) || !verbs?.includes("list")) continue;
        found.set(id, { id, kind: responseKind?.kind ?? resource, resource, group, root, isNamespaced: scope === "Namespaced", isCustom: isCustom(group) });
      }
    }
  }
  return found;
}

const isCustom = (group) => group.includes(".") && (!group.endsWith(".k8s.io") || FOREIGN_KUBERNETES_GROUPS.includes(group));

/** A Table of the API as { columns: [{ title, at, chars }], rows: Map of id → { name, ns, labels, made, cells } }.
 * The columns are those that `kubectl get` prints; `at` is their place among a row's cells. */
export function tableOf({ columnDefinitions = [], rows: items = [] }) {
  const columns = columnDefinitions.map(({ name, priority }, at) => ({ title: name, at, priority })).filter((each) => !each.priority);
  const rows = new Map((items ?? []).map(({ cells, object: { metadata } }) => {
    const row = { name: metadata.name, ns: metadata.namespace ?? "", labels: metadata.labels, made: Date.parse(metadata.creationTimestamp) / 1000, cells: cells.map(cellText) };
    return [metadata.uid ?? `${row.ns}/${row.name}`, row];
  }));
  const chars = ({ title, at }) => [...rows.values()].reduce((most, row) => Math.max(most, row.cells[at]?.length ?? 0), title.length + 2);
  return { rows, columns: columns.map((each) => ({ title: each.title, at: each.at, chars: Math.min(Math.max(chars(each), MIN_COLUMN_CHARS), MAX_COLUMN_CHARS) })) };
}

const cellText = (cell) => (cell === null ? "" : typeof cell === "object" ? JSON.stringify(cell, (_, each) => (typeof each === "bigint" ? String(each) : each)) : String(cell));

const TONES = [
  [/^(Running|Ready|Active|Bound|Available|Approved.*)$/, "ok"],
  [/^(Pending|Terminating|ContainerCreating|Released)$/, "busy"],
  [/^(Warning|Failed|Error|Lost|NotReady|Err\w+|\w+BackOff)$/, "bad"],
];

/** The tone of a cell that is a well-known state, in a column of states. */
export function toneOfCell(title, text) {
  return /^(Status|Phase|State|Type|Condition)$/i.test(title) ? TONES.find(([pattern]) => pattern.test(text))?.[1] : undefined;
}
