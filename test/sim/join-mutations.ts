/** Mutations of the rules for automatic membership, which the `--join` scenario must find. */
import type { Mutation } from "./mutations.js";

const rules = "src/server/replica/membership/admission-rules.ts";
const admissions = "src/server/replica/membership/admissions.ts";
const scenario = { join: true, seeds: 40, minutes: 1 } as const;

export const joinMutations: readonly Mutation[] = [
  {
    ...scenario,
    name: "replaces-a-live-member",
    finds: ["removal"],
    bug: "a newcomer replaces a member with the same name that is still responding",
    patches: [{ file: rules, find: "if (isConnected) return false;", replace: "if (isConnected) return true;" }],
  },
  {
    ...scenario,
    name: "replaces-at-once",
    finder: 7,
    finds: ["removal"],
    bug: "a member with the newcomer's name is replaced as soon as it is disconnected",
    patches: [{ file: rules, find: "idleMs >= timeouts.sameName * electionMs", replace: "true" }],
  },
  {
    ...scenario,
    name: "replaces-without-a-slot",
    finds: ["removal"],
    bug: "a wiped voter is removed while another learner keeps its successor out",
    patches: [{ file: rules, find: "if (former?.learner === true)", replace: "if (former !== undefined)" }],
  },
  {
    ...scenario,
    name: "replaces-without-a-quorum",
    finds: ["admission quorum"],
    bug: "a leader that is cut off from the other voters proposes membership changes",
    patches: [
      { file: rules, find: "responding.length >= majority(voters.length)", replace: "true" },
      { file: admissions, find: "await orAborted(this.confirmLeadership(), signal);", replace: "" },
    ],
  },
  {
    ...scenario,
    name: "promotes-at-once",
    finds: ["promotion"],
    bug: "a learner is promoted before it has responded steadily",
    patches: [{ file: rules, find: "steadyMs < timeouts.steady * electionMs", replace: "false" }],
  },
  {
    ...scenario,
    name: "learner-never-lapses",
    finds: ["liveness"],
    finder: 2,
    bug: "a learner that never arrives keeps the learner slot forever",
    patches: [{ file: rules, find: "lapse: 30,", replace: "lapse: Infinity," }],
  },
  {
    ...scenario,
    name: "ticket-never-expires",
    finds: ["liveness"],
    bug: "a newcomer that has stopped asking blocks the queue forever",
    patches: [{ file: admissions, find: "this.tickedMs - askedMs > ticketMs", replace: "false" }],
  },
];
