// What is said of the cluster's processes. Pure.

/** What a process does, in a word or two. */
export function stateText(row) {
  if (!row) return "gone";
  if (row.state !== "running") return row.away ?? row.state;
  return row.faults ? `faulty (${row.faults})` : row.silent ? "silent" : "running";
}

/** For how long a process stays away; empty if no end is set. */
export function timeLeft(row, world) {
  const left = row.away && world.rows("gauges").get("machine")?.[row.name]?.left;
  return left ? `${left} left` : "";
}

/** How far the store's log has come: as far as the leader's. Members are asked a moment apart, so a follower may seem ahead. */
export function newestIndex(logs) {
  const term = Math.max(...logs.map((log) => log.term));
  return logs.find((log) => log.leads && log.term === term)?.index ?? Math.max(0, ...logs.map((log) => log.index));
}
