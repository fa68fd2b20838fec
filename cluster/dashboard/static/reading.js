// One object, whole: as it is, or as it was at the moment that is shown.

import { askJson } from "./connection.js";
import { apiPath, isOfApi } from "./objects.js";

export async function readObject(world, kind, row) {
  if (world.isLive && isOfApi(kind)) return askJson(apiPath(kind, row));
  return askJson(`past?${new URLSearchParams({ kind, ns: row.ns, name: row.name, at: Math.floor(world.now()) })}`);
}
