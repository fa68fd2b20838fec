// What each node carries: its pods, and what they request. Pure.

import { sortable } from "../format.js";

const URGENCY = { bad: 0, busy: 1, ok: 2, done: 3 };

/** Returns { loads: [{ id, node, pods: [[id, row]], requests }], waiting, counts }, with at most `most` nodes.
 * Nodes stand by name; where not all have room, the ones in trouble come first. */
export function loadsOf(nodes, pods, most) {
  const all = [...nodes].map(([id, node]) => ({ id, node, key: sortable(node.name), pods: [], requests: { cpu: 0, memory: 0 } }));
  all.sort((a, b) => (all.length > most && URGENCY[a.node.tone] - URGENCY[b.node.tone]) || (a.key < b.key ? -1 : 1));
  const shown = new Map(all.slice(0, most).map((load) => [load.node.name, load]));
  const counts = { ok: 0, busy: 0, bad: 0, done: 0 };
  const waiting = [];
  for (const entry of pods) {
    const [, pod] = entry;
    const load = shown.get(pod.node);
    counts[pod.tone]++;
    if (!pod.node) waiting.push(entry);
    if (!load) continue;
    load.pods.push(entry);
    load.requests.cpu += pod.requests?.cpu ?? 0;
    load.requests.memory += pod.requests?.memory ?? 0;
  }
  return { loads: [...shown.values()], waiting, counts };
}

/** The first `most` pods: those in trouble first, then by name. */
export function mostUrgent(pods, most) {
  return pods.toSorted(([, a], [, b]) => URGENCY[a.tone] - URGENCY[b.tone] || (a.name < b.name ? -1 : 1)).slice(0, most);
}
