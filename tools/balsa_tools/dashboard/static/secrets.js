// Secrets without their values. Pure.

const HIDDEN = "(hidden)";
const APPLIED = "kubectl.kubernetes.io/last-applied-configuration"; // it repeats the values

export function withoutValues(secret) {
  const copy = structuredClone(secret);
  for (const key of Object.keys(copy.data ?? {})) copy.data[key] = HIDDEN;
  if (copy.metadata.annotations?.[APPLIED]) copy.metadata.annotations[APPLIED] = HIDDEN;
  return copy;
}
