// The console's wording for the `remedy` of an error. The node's own advice names HTTP parameters.

/** @type {Map<string, string>} */
const ADVICE = new Map([
  ["raise_quota", "To give it more room, run rkv machine activate with a higher --quota-mb."],
  ["raise_fuel", "To give it more time, run rkv machine activate with a higher --fuel."],
  ["raise_memory", "To give it more memory, run rkv machine activate with a higher --memory-mb."],
  ["lower_memory", "Choose a lower memory limit, or give the node more memory."],
  ["delete_data", "Delete data. After deleting keys, run rkv compact."],
  ["from_snapshot", "To keep every write, activate it with the last snapshot and the commands since."],
  [
    "restore_rollback_state",
    "To keep the data, ship a corrected version that reads the present state. A rollback to the state from before the last switch sets aside every write since, and can repeat timers and messages.",
  ],
  ["reset_state", "You can activate it with an empty state."],
  ["force", "To skip this check, run the rkv command with --force."],
  ["force_leader_snapshot", "To start all nodes from the leader's snapshot, run the rkv command with --force."],
  ["force_discard_state", "To discard the present state permanently, run the rkv command with --force."],
  ["force_reset_state", "To start empty and lose all writes, run rkv machine activate with --reset --force."],
  ["confirm", "To go on all the same, tick the box that accepts the findings."],
  ["skip_check", "Correct the module. To skip its check, run rkv machine activate or add with --unchecked."],
  ["skip_trial", "To switch without a trial, run rkv machine activate, add or rollback with --untried."],
  ["activate", "To replace its module, open the state machine and ship a new version."],
  ["add_machine", "You can add it on the screen State machines."],
]);

/**
 * One sentence for each action that the console knows.
 * @param {Remedy | undefined} remedy
 */
export const adviceFor = (remedy) => (remedy?.actions ?? []).flatMap((action) => ADVICE.get(action) ?? []);
