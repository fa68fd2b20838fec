// Small things: the order of rows, YAML, what the timeline says.

import assert from "node:assert/strict";
import { test } from "node:test";

import { duration, size } from "../../../../tools/balsa_tools/dashboard/static/format.js";
import { timeline } from "../../../../tools/balsa_tools/dashboard/static/lanes.js";
import { Sorted } from "../../../../tools/balsa_tools/dashboard/static/sorted.js";
import { yaml } from "../../../../tools/balsa_tools/dashboard/static/yaml.js";

test("rows that change keep the order that sorting anew would give", () => {
  const row = (name, restarts) => ({ ns: "default", name, restarts });
  const rows = new Map(["d", "a", "c", "b"].map((name, at) => [name, row(name, at % 2)]));
  const sorted = new Sorted((each) => each.restarts, true);
  sorted.reset(rows);
  for (const [name, restarts] of [["a", 7], ["c", 7], ["d", 0], ["a", 0]]) {
    sorted.remove(name, rows.get(name));
    rows.set(name, row(name, restarts));
    sorted.add(name, rows.get(name));
    sorted.add(name, rows.get(name)); // told twice
    const anew = new Sorted((each) => each.restarts, true);
    anew.reset(rows);
    assert.deepEqual(sorted.items.map((item) => item.id), anew.items.map((item) => item.id));
  }
});

const YAML = [
  [{ a: { b: [1, { c: "x", d: [] }] }, e: {} }, "a:\n  b:\n  - 1\n  - c: x\n    d: []\ne: {}"],
  [{ a: "yes", b: "1.5", c: "", d: "a: b", e: "- x", f: null, g: true }, 'a: "yes"\nb: "1.5"\nc: ""\nd: "a: b"\ne: "- x"\nf: null\ng: true'],
  [{ script: "set -e\nrun\n" }, "script: |\n  set -e\n  run"],
  [{ "app.kubernetes.io/name": "<script>" }, 'app.kubernetes.io/name: "<script>"'],
];

for (const [value, expected] of YAML) test(`YAML of ${JSON.stringify(value)}`, () => assert.equal(yaml(value), expected));

test("ages and sizes are those of kubectl", () => {
  assert.deepEqual([0, 119, 120, 7199, 7200, 172800].map(duration), ["0s", "119s", "2m", "119m", "2h", "2d"]);
  assert.deepEqual([0, 1024, 5.5 * 2 ** 20, 3 * 2 ** 30].map(size), ["–", "1 KiB", "5.5 MiB", "3.0 GiB"]);
});

test("a change stands in the lane of who made it, and its cause before it", () => {
  const set = { name: "web", state: "0 of 1 ready", by: "kube-controller-manager", owner: "" };
  const pod = { name: "web-1", state: "Pending", by: "kube-controller-manager", owner: "set", node: "" };
  const bound = { ...pod, node: "node-1" };
  const running = { ...bound, state: "Running", by: "kubelet" };
  const changes = [
    { at: 1, kind: "replicasets", id: "set", before: null, after: set },
    { at: 2, kind: "pods", id: "pod", before: null, after: pod },
    { at: 3, kind: "pods", id: "pod", before: pod, after: bound },
    { at: 4, kind: "pods", id: "pod", before: bound, after: running },
  ];
  const { lanes, marks, links } = timeline(changes, new Set(["scheduler"]), 10);
  assert.deepEqual(marks.map((mark) => lanes[mark.lane]), ["controller-manager", "controller-manager", "scheduler", "node-1"]);
  assert.deepEqual(links.map(({ from, to }) => [from.at, to.at]), [[1, 2], [2, 3], [3, 4]]);
});

test("a process that is down is a band, until it runs again", () => {
  const process = (state, pid) => ({ name: "store-1", component: "store", state, pid, started: 0, role: "follower" });
  const changes = [
    { at: 10, kind: "processes", id: "store-1", before: process("running", 1), after: process("paused", 1) },
    { at: 30, kind: "processes", id: "store-1", before: process("paused", 1), after: process("running", 1) },
    { at: 50, kind: "processes", id: "store-1", before: process("running", 1), after: process("restarting", 0) },
  ];
  const { faults, lanes } = timeline(changes, new Set(["store"]), 90);
  assert.deepEqual(faults.map(({ from, to, lane }) => [from, to, lanes[lane]]), [[10, 30, "store"], [50, 90, "store"]]);
});

test("a fault of a process that goes on running is a band too", () => {
  const process = (faults) => ({ name: "node-2", component: "node", state: "running", pid: 1, faults });
  const changes = [
    { at: 10, kind: "processes", id: "node-2", before: process(""), after: process("partition") },
    { at: 30, kind: "processes", id: "node-2", before: process("partition"), after: process("") },
  ];
  const { faults, lanes } = timeline(changes, new Set(["node"]), 90);
  assert.deepEqual(faults.map(({ from, to, lane }) => [from, to, lanes[lane]]), [[10, 30, "node-2"]]);
});
