// Numbers and times as text. Pure.

const whole = new Intl.NumberFormat("en-US");

export const number = (value) => whole.format(value);

export function plural(count, noun) {
  return `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/** As kubectl shows ages: 45s, 12m, 5h, 3d. */
export function duration(seconds) {
  const s = Math.max(0, Math.floor(seconds));
  if (s < 120) return `${s}s`;
  if (s < 7200) return `${Math.floor(s / 60)}m`;
  if (s < 172800) return `${Math.floor(s / 3600)}h`;
  return `${Math.floor(s / 86400)}d`;
}

export function size(bytes) {
  if (!bytes) return "–";
  if (bytes < 2 ** 20) return `${Math.ceil(bytes / 2 ** 10)} KiB`;
  const mebibytes = bytes / 2 ** 20;
  return mebibytes < 1024 ? `${mebibytes.toFixed(mebibytes < 10 ? 1 : 0)} MiB` : `${(mebibytes / 1024).toFixed(1)} GiB`;
}

/** As Kubernetes writes CPU: 250m, 2. */
export const cores = (value) => (value < 1 ? `${Math.ceil(value * 1000 - 1e-6)}m` : String(Number(value.toFixed(2))));

/** 0.5, 24, 1.2k. */
export function compact(value) {
  return value >= 1000 ? `${Number((value / 1000).toFixed(1))}k` : String(Number(value.toFixed(value < 10 ? 1 : 0)));
}

/** 2.4 ms, 140 ms, 1.5 s. */
export function milliseconds(value) {
  return value >= 999.5 ? `${Number((value / 1000).toFixed(1))} s` : `${compact(value)} ms`;
}

export function clock(milliseconds) {
  const date = new Date(milliseconds);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map((n) => String(n).padStart(2, "0")).join(":");
}

/** 2026-12-21T14:05:30, in the browser's time zone. */
export function localTime(milliseconds) {
  return new Date(milliseconds - new Date(milliseconds).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}

/** The time of day, with the date unless it is today's. */
export function when(milliseconds) {
  const [day, time] = localTime(milliseconds).split("T");
  return localTime(Date.now()).startsWith(day) ? time : `${day} ${time}`;
}

/** A deployment's pod without the hash that all of its siblings have: web-57cc6f8cc5-487lw is web-…-487lw. */
export function shortName({ name, labels }) {
  const hash = labels?.["pod-template-hash"];
  return hash ? name.replace(`-${hash}-`, "-…-") : name;
}

/** Names by text, and numbers in them by number: node-2 before node-10. */
export function sortable(name) {
  return name.replace(/\d+/g, (digits) => digits.padStart(8, "0"));
}
