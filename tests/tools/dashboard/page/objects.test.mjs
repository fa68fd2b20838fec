// Finding and reading objects: selectors, discovery, tables, services, logs, YAML and Secrets.

import assert from "node:assert/strict";
import { test } from "node:test";

import { kindsOf, tableOf } from "../../../../tools/balsa_tools/dashboard/static/catalog.js";
import { health } from "../../../../tools/balsa_tools/dashboard/static/endpoints.js";
import { highlighted } from "../../../../tools/balsa_tools/dashboard/static/highlight.js";
import { literal, marked, parseLine } from "../../../../tools/balsa_tools/dashboard/static/loglines.js";
import { podsOf, ROOTS } from "../../../../tools/balsa_tools/dashboard/static/objects.js";
import { parseQuery, selectorOf, selects } from "../../../../tools/balsa_tools/dashboard/static/query.js";
import { withoutValues } from "../../../../tools/balsa_tools/dashboard/static/secrets.js";
import { yaml } from "../../../../tools/balsa_tools/dashboard/static/yaml.js";

const LABELS = { app: "Checkout", "example.com/tier": "web" };
const QUERIES = [
  ["app=Checkout", true, "app=Checkout"],
  ["app==checkout", false, "app=checkout"],
  ["app=Checkout,example.com/tier!=web", false, "app=Checkout,example.com/tier!=web"],
  ["zone!=a !canary", true, "zone!=a,!canary"],
  ["app in (shop, Checkout)", true, "app in (shop,Checkout)"],
  ["app notin (shop,Checkout", false, "app notin (shop,Checkout)"],
  ["!constructor", true, "!constructor"],
];

for (const [text, isSelected, selector] of QUERIES) {
  test(`the selector ${text}`, () => {
    const { words, terms } = parseQuery(text);
    assert.deepEqual([words, selects(terms, LABELS), selectorOf(terms)], [[], isSelected, selector]);
  });
}

test("words stand beside a selector", () => assert.deepEqual(parseQuery("Crash app=a shop/web-1").words, ["crash", "shop/web-1"]));

test("discovery gives each kind that can be listed once, and a custom one cannot pass for a built-in", () => {
  const served = (resource, verbs = ["list"]) => ({ resource, verbs, scope: "Namespaced", responseKind: { kind: "K" } });
  const group = (name, versions) => ({ metadata: { name }, versions: Object.entries(versions).map(([version, resources]) => ({ version, resources })) });
  const kinds = kindsOf([
    { items: [group(undefined, { v1: [served("secrets"), served("bindings", ["create"])] })] },
    { items: [group("apps", { v1: [served("deployments")] }), group("example.com", { v2: [served("deployments")], v1: [served("deployments")] })] },
  ], ROOTS);
  assert.deepEqual([...kinds.values()].map(({ id, root, isCustom }) => [id, root, isCustom]), [
    ["secrets", "api/v1", false], ["deployments", "apis/apps/v1", false], ["deployments.example.com", "apis/example.com/v2", true],
  ]);
});

test("a table has the columns that kubectl prints without -o wide", () => {
  const columnDefinitions = [{ name: "Name" }, { name: "Wide", priority: 1 }, { name: "Size", priority: 0 }];
  const { columns, rows } = tableOf({ columnDefinitions, rows: [{ cells: ["a", null, 3], object: { metadata: { name: "a", uid: "u" } } }] });
  assert.deepEqual(columns.map(({ title, at }) => [title, rows.get("u").cells[at]]), [["Name", "a"], ["Size", "3"]]);
  assert.equal(tableOf({ columnDefinitions, rows: null }).rows.size, 0);
});

test("a service without endpoints looks wrong, unless it needs none", () => {
  const tone = (more, ...ready) => health({ ns: "shop", name: "web", type: "ClusterIP", ...more }, ready.map((each) => ({ ready: each }))).tone;
  assert.deepEqual([tone({}), tone({}, false), tone({}, true, false), tone({}, true)], ["bad", "bad", "busy", "ok"]);
  assert.deepEqual([tone({ ns: "kube-system", name: "kube-dns" }), tone({ type: "ExternalName" })], ["ok", "done"]);
});

test("a pod that lacks a named target port is no endpoint of that port", () => {
  const service = { ports: [{ name: "http", port: 80 }, { name: "metrics", port: 9090 }] };
  const text = (...ports) => health(service, [{ ready: true, ports }]).text;
  assert.deepEqual([text(), text("http"), text("http", "metrics")], ["no endpoints", "none for port 9090", "1 of 1 ready"]);
  assert.equal(health({ ports: [] }, [{ ready: true, ports: [] }]).text, "1 of 1 ready"); // a headless service
});

test("a line of a log has its time, its level and its colours", () => {
  const line = parseLine("2026-01-01T00:00:01.250123456Z \x1b[1;31mERROR\x1b[0m \x1b[38;5;31mno\x1b[2K route\r");
  assert.deepEqual([line.at, line.tone, line.text], [Date.UTC(2026, 0, 1, 0, 0, 1, 250), "bad", "ERROR no route"]);
  assert.deepEqual(line.pieces.filter((piece) => piece.style), [{ text: "ERROR", style: "c1 bold" }]);
  assert.deepEqual(["level=warn a", "W0101 a", "0 errors"].map((text) => parseLine(text).tone), ["busy", "busy", ""]);
});

test("a search finds text as it is typed, across colours", () => {
  const pieces = marked(parseLine("xa.\x1b[32mb(c aXb("), literal("A.b("));
  assert.deepEqual(pieces.map(({ text, isHit }) => [text, isHit]), [["x", false], ["a.", true], ["b(", true], ["c aXb(", false]]);
});

test("colouring YAML loses nothing, and takes no line of a script for a key", () => {
  const text = yaml({ "a: b": "c: d", list: [{ n: 1, run: "k: v\n\n  true\n", z: null }, "x:1", "p\nq: r"], url: "http://a/b" });
  const lines = highlighted(text);
  const of = (wanted) => lines.flat().filter(([style]) => style === wanted).map(([, part]) => part);
  assert.equal(lines.map((parts) => parts.map(([, part]) => part).join("")).join("\n"), text);
  assert.deepEqual([of("key"), of("literal")], [['"a: b"', "list", '"n"', "run", "z", "url"], ["1", "null"]]);
});

test("a Secret's values are hidden, also where kubectl repeats them", () => {
  const annotations = { "kubectl.kubernetes.io/last-applied-configuration": '{"stringData":{"password":"hunter2"}}' };
  const shown = yaml(withoutValues({ metadata: { annotations: { ...annotations, "kapp.k14s.io/original": "aHVudGVyMg==" } }, data: { password: "aHVudGVyMg==" } }));
  assert.match(shown, /password/);
  assert.doesNotMatch(shown, /hunter2|aHVudGVy/);
});

test("a workload offers its own pods, a failing one first", () => {
  const rows = {
    deployments: new Map([["d", {}]]),
    replicasets: new Map([["r", { owner: "d" }]]),
    pods: new Map([
      ["a", { name: "old", owner: "r", tone: "ok", made: 1 }], ["b", { name: "new", owner: "r", tone: "ok", made: 2 }],
      ["c", { name: "failing", owner: "r", tone: "bad", made: 0 }], ["e", { name: "other", tone: "bad", made: 3 }],
    ]),
  };
  const pods = podsOf({ rows: (kind) => rows[kind] ?? new Map() }, "deployments", "d");
  assert.deepEqual(pods.map((each) => each.name), ["failing", "new", "old"]);
});
