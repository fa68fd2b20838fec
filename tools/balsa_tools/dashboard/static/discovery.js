// Keeps `world.catalog` equal to what the API serves.

import { kindsOf } from "./catalog.js";
import { askJson } from "./connection.js";
import { ROOTS } from "./objects.js";

const AGGREGATED = { headers: { Accept: "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList" } };
const INTERVAL_MS = 10_000;

export async function discover(world) {
  if (world.about.isStoreOnly) return;
  try {
    if (!document.hidden || !world.catalog.size) {
      const documents = await Promise.all(["api", "apis"].map((root) => askJson(`k8s/${root}/`, AGGREGATED)));
      world.learn(kindsOf(documents, ROOTS));
    }
  } catch {
    // the banner says why no API server answers; what is known stays
  }
  setTimeout(() => discover(world), INTERVAL_MS);
}
