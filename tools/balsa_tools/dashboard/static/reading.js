// One object, whole: as it is, or as it was at the moment that is shown.

import { askJson } from "./connection.js";
import { apiPath, placeOf } from "./objects.js";

export async function readObject(world, kind, row) {
  if (world.isLive && placeOf(kind, world.catalog)) return askJson(apiPath(kind, row, world.catalog));
  return askJson(`past?${new URLSearchParams({ kind, ns: row.ns, name: row.name, at: Math.floor(world.now()) })}`);
}
