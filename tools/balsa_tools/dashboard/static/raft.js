// What the Raft view makes of the members' answers. Pure.

const OWN_COLUMNS = 8; // every member's log shows at least so many of its last entries
const MIN_COLUMNS = 20;
const MAX_EVENTS = 60;

/** The indexes to show side by side: the end of each log, and what leads up to the earliest end. `null` is a gap. */
export function columns(views) {
  const wanted = new Set();
  const first = Math.min(...views.map((view) => view.term_starts[0]?.index ?? view.last_index + 1));
  for (const { last_index: last } of views) {
    for (let index = Math.max(first, last - OWN_COLUMNS + 1); index <= last; index++) wanted.add(index);
  }
  for (let index = Math.min(...wanted) - 1; wanted.size && index >= first && wanted.size < MIN_COLUMNS; index--) wanted.add(index);
  const sorted = [...wanted].sort((a, b) => a - b);
  return sorted.flatMap((index, at) => (at && index > sorted[at - 1] + 1 ? [null, index] : [index]));
}

/** A member's entry at an index: { term, committed }, or null if it has none. `term` is null where it is compacted. */
export function entryAt(view, index) {
  if (!view || index === null || index > view.last_index) return null;
  return { term: view.term_starts.findLast((start) => start.index <= index)?.term ?? null, committed: index <= view.commit_index };
}

const SENTENCES = {
  "asking for pre-votes": ({ term }) => ["busy", `asks whether it could win term ${term}`],
  "pre-vote granted": ({ candidate, term }) => ["done", `would vote for ${candidate} in term ${term}`],
  "pre-vote refused": ({ candidate, term, why }) => ["bad", `would not vote for ${candidate} in term ${term}: ${why}`],
  "standing for election": ({ term }) => ["busy", `stands for election in term ${term}, and votes for itself`],
  "vote granted": ({ candidate, term }) => ["ok", `votes for ${candidate} in term ${term}`],
  "vote refused": ({ candidate, term, why }) => ["bad", `does not vote for ${candidate} in term ${term}: ${why}`],
  leader: ({ leader, term }, own) =>
    leader === "none" ? ["busy", `has no leader in term ${term}`] : leader === own ? ["ok", `leads in term ${term}`] : ["done", `follows ${leader} in term ${term}`],
  "entries overwritten": ({ first, last, of_term: term }) =>
    ["bad", `drops its uncommitted ${first === last ? `entry ${first}` : `entries ${first} to ${last}`} of term ${term}`],
};

/** The events of all members, the latest first: { at, member, tone, text, times }. */
export function happenings(members) {
  const all = members.flatMap(({ name, view, at }) =>
    (view?.events ?? []).map(({ what, details, age_s: ageS, times }) => {
      const [tone, text] = Object.hasOwn(SENTENCES, what) ? SENTENCES[what](details, view.name) : ["done", what];
      return { at: at - ageS * 1000, member: name, tone, text, times };
    }));
  return all.reverse().sort((a, b) => b.at - a.at).slice(0, MAX_EVENTS);
}
