// Incidents in words, and the one sentence about the whole cluster. Pure.

import { milliseconds, plural } from "./format.js";
import { stateText } from "./processes.js";

const TOGETHER_MS = 3000; // incidents so close are one story
const FRESH_MS = 30_000; // so long an incident is news

/** When writes went on again; of other incidents, when they were seen. */
export const endOf = ({ at, gap }) => gap?.[1] ?? at;

/** The incidents as far as they had happened by `now`, the latest first. */
export function incidentsUntil(world, now) {
  const begun = [...world.rows("incidents").values()].filter((each) => each.at <= now).sort((a, b) => b.at - a.at);
  return world.isLive ? begun : begun.map((each) => (endOf(each) > now ? { ...each, successor: "", gap: [each.at, now] } : each));
}

/** Those that are news at the moment that is shown. */
export function freshIncidents(world) {
  const now = world.now();
  return incidentsUntil(world, now).filter((each) => now - endOf(each) < FRESH_MS);
}

/** "no write for 140 ms"; empty where nothing was measured. Who may only look has a probe that reads. */
export function gapText({ gap, component }, isOwner) {
  const ofStore = isOwner ? "write" : "read";
  return gap ? `no ${component === "apiserver" ? "answer from the API" : ofStore} for ${milliseconds(gap[1] - gap[0])}` : "";
}

/** Returns { tone, title, steps }; a step is [tone, text]. `row` is the incident's process as it is now. */
export function tell(incident, row, isOwner) {
  const { process, cause, terms, successor } = incident;
  const isWell = stateText(row) === "running";
  const state = isWell ? ["ok", `${process} runs again${row.role === "active" ? "" : ` as ${row.role}`}`] : ["bad", `${process} is still ${stateText(row)}`];
  const gap = incident.gap ? [["bad", gapText(incident, isOwner)]] : [];
  if (!terms) return { tone: isWell ? "busy" : "bad", title: `${process} ${cause}`, steps: [...gap, state] };
  const fall = cause ? `The store's leader ${process} ${cause}` : `${process} has lost the lead of the store`;
  const fate = cause ? [state] : [];
  if (!successor) return { tone: "bad", title: `${fall}; nobody leads yet`, steps: [...gap, ...fate] };
  return {
    tone: "busy",
    title: `${fall}; ${successor} ${successor === process ? "leads again" : "took over"}`,
    steps: [...gap, ["ok", `${successor} elected, term ${terms[0]} → ${terms[1]}`], ...fate],
  };
}

/** The fresh incident that matters most, told; null if there is none. An election outranks what came with it. */
export function latestNews(world) {
  const fresh = freshIncidents(world);
  const incident = fresh.find((each) => each.terms && fresh[0].at - endOf(each) < TOGETHER_MS) ?? fresh[0];
  if (!incident) return null;
  return { ...tell(incident, world.rows("processes").get(incident.process), world.about.isOwner), at: incident.at, since: endOf(incident) };
}

/** The cluster's state when nothing is news: { tone, title, steps }. `problems` are those of `balsa why`. */
export function verdict(world, problems = []) {
  const processes = [...world.rows("processes").values()];
  const nodes = [...world.rows("nodes").values()];
  if (!processes.length) return { tone: "done", title: "Looking at the cluster …", steps: [] };
  const machines = world.rows("gauges").get("servers")?.machines ?? [];
  const faults = [
    ...machines.filter((each) => each.state !== "up").map((each) => `${each.name} ${each.state}`),
    ...processes.filter((row) => row.state !== "stopped" && stateText(row) !== "running").map((row) => `${row.name} is ${stateText(row)}`),
    ...nodes.filter((row) => row.tone === "bad").map((row) => `${row.name} is ${row.state}`),
  ];
  if (faults.length) return { tone: "bad", title: "The cluster is degraded", steps: faults.slice(0, 3).map((text) => ["bad", text]) };
  const pods = { ok: 0, busy: 0, bad: 0, done: 0 };
  for (const { tone } of world.rows("pods").values()) pods[tone]++;
  const told = (tone) => problems.slice(0, 2).map(({ about, says }) => [tone, `${about} ${says}`]);
  if (pods.bad) return { tone: "bad", title: `${plural(pods.bad, "pod")} ${pods.bad === 1 ? "is" : "are"} failing`, steps: told("bad") };
  if (pods.busy) return { tone: "busy", title: `${plural(pods.busy, "pod")} ${pods.busy === 1 ? "is" : "are"} not ready`, steps: told("busy") };
  if (problems.length) return { tone: "busy", title: `${plural(problems.length, "object")} ${problems.length === 1 ? "has" : "have"} a problem`, steps: told("busy") };
  const running = processes.filter((row) => row.state === "running").length;
  const steps = [`${running} processes run`, ...(nodes.length ? [`${plural(nodes.length, "node")} ready`] : [])];
  return { tone: "ok", title: "The cluster is healthy", steps: steps.map((text) => ["ok", text]) };
}
