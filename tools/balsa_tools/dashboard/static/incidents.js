// Puts the incidents that the server has observed into words. Pure.

import { milliseconds } from "./format.js";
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

/** "no write for 140 ms"; empty for an incident without an outage. Who may only look has a probe that reads. */
export function gapText({ gap, component }, isOwner) {
  const ofStore = isOwner ? "write" : "read";
  if (gap === null) return `the time without ${ofStore}s was not measured`;
  return gap ? `no ${component === "apiserver" ? "answer from the API" : ofStore} for ${milliseconds(gap[1] - gap[0])}` : "";
}

/** Returns { tone, title, steps }; a step is [tone, text]. `row` is the incident's process as it is now. */
export function tell(incident, row, isOwner) {
  const { process, cause, terms, successor } = incident;
  const isWell = stateText(row) === "running";
  const state = isWell ? ["ok", `${process} runs again${row.role === "active" ? "" : ` as ${row.role}`}`] : ["bad", `${process} is still ${stateText(row)}`];
  const gap = incident.gap !== undefined ? [["bad", gapText(incident, isOwner)]] : [];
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
