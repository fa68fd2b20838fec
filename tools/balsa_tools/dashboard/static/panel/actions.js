// The buttons that scale, restart and delete the panel's object.

import { element, setText } from "../dom.js";
import { change } from "../edits.js";
import { placeOf } from "../objects.js";

const SCALABLE = ["deployments", "statefulsets", "replicasets"];
const RESTARTABLE = ["deployments", "statefulsets", "daemonsets"];

/** How the server is told which object is meant. */
export function address(world, kind, { ns, name }) {
  const { root, resource } = placeOf(kind, world.catalog);
  return { root, resource, ns, name };
}

export function actions(world, kind, row, named) {
  const refusal = element("span.problem", { role: "alert" });
  const begin = (asked, title) => {
    setText(refusal, "");
    change({ ...address(world, kind, row), ...asked }, title).catch((error) => setText(refusal, error.message));
  };
  const replicas = element("input.small", { type: "number", min: "0", value: String(row.of), "aria-label": "Replicas", onkeydown: ({ key }) => key === "Enter" && scale() });
  const scale = () => begin({ verb: "scale", replicas: replicas.valueAsNumber }, `Scale ${named}`);
  const button = (text, onclick) => element("button.small", { onclick }, text);
  return [
    ...(SCALABLE.includes(kind) ? [replicas, button("Scale", scale)] : []),
    ...(RESTARTABLE.includes(kind) ? [button("Restart", () => begin({ verb: "restart" }, `Restart ${named}`))] : []),
    button("Delete", () => begin({ verb: "delete" }, `Delete ${named}`)), refusal,
  ];
}
