// What keeps the whole page from the truth, in a sentence; empty when nothing does. Pure.

export function trouble(world) {
  if (world.distant?.problem) return `This moment cannot be shown: ${world.distant.problem}.`;
  const state = world.states.processes;
  if (state?.state === "broken") return `This is the last state that is known: ${state.message}.`;
  const processes = [...world.rows("processes").values()];
  const running = (component) => processes.filter((row) => row.component === component && row.state === "running" && !row.silent);
  if (!processes.length || !world.isLive) return "";
  if (!world.about.isStoreOnly && !running("apiserver").length) return "No API server runs. Pods go on, but nobody hears of them.";
  const members = processes.filter((row) => row.component === "store" && row.state !== "stopped").length;
  if (running("store").length <= members / 2) {
    return `The store has no majority: ${running("store").length} of ${members} members run. Nothing can be changed until more do.`;
  }
  return state?.message ?? ""; // why the store refuses requests, if it does
}
