// Secrets without their values. Pure.

const HIDDEN = "(hidden)";

/** The annotations are hidden too, because kubectl, kapp and other tools repeat the values in them. */
export function withoutValues(secret) {
  const copy = structuredClone(secret);
  for (const values of [copy.data ?? {}, copy.metadata.annotations ?? {}]) {
    for (const key of Object.keys(values)) values[key] = HIDDEN;
  }
  return copy;
}
