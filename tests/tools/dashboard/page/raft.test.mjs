import assert from "node:assert/strict";
import { test } from "node:test";
import { columns, entryAt, happenings } from "../../../../tools/balsa_tools/dashboard/static/raft.js";

const view = (last, commit, ...starts) => ({ last_index: last, commit_index: commit, term_starts: starts.map(([index, term]) => ({ index, term })) });
const deposed = view(6, 4, [2, 1]);
const leader = view(500, 500, [2, 1], [5, 2]);

test("the end of every log is shown, however far apart they are", () => {
  assert.deepEqual(columns([deposed, leader]), [2, 3, 4, 5, 6, null, 493, 494, 495, 496, 497, 498, 499, 500]);
  assert.equal(columns([leader, leader]).length, 20);
  assert.deepEqual([columns([]), columns([view(1, 1)])], [[], []]);
});

test("two logs can differ at an index", () => {
  assert.deepEqual(entryAt(deposed, 5), { term: 1, committed: false });
  assert.deepEqual(entryAt(leader, 5), { term: 2, committed: true });
  assert.deepEqual(entryAt(leader, 1), { term: null, committed: true });
  assert.deepEqual([entryAt(deposed, 7), entryAt(deposed, null), entryAt(null, 5)], [null, null, null]);
});

test("the events of all members are told in one order", () => {
  const member = (name, ...events) => ({ name, at: 9000, view: { name, events: events.map(([what, details, age]) => ({ what, details, age_s: age, times: 1 })) } });
  const told = happenings([
    member("a", ["standing for election", { term: 2 }, 3], ["leader", { leader: "a", term: 2 }, 1]),
    member("b", ["vote refused", { candidate: "a", term: 2, why: "c still leads" }, 2], ["constructor", {}, 0]),
    { name: "c", view: null },
  ]);
  assert.deepEqual(told.map(({ at, member: name, text }) => `${at} ${name} ${text}`), [
    "9000 b constructor",
    "8000 a leads in term 2",
    "7000 b does not vote for a in term 2: c still leads",
    "6000 a stands for election in term 2, and votes for itself",
  ]);
});
