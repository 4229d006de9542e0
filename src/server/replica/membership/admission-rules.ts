/**
 * The rules by which the leader of a managed cluster admits newcomers, promotes learners and removes members. They are pure functions of
 * the leader's current view. admissions.ts proposes the resulting changes.
 */
import { WireError } from "../../../../proto/status.js";
import { majority } from "../../raft/membership.js";
import type { Member } from "../../state/types.js";
import { type ChangeRequest, type ClusterStatus, type PreparedChange, prepareChange } from "./membership-checks.js";

/** A server without data that asks to become a member. */
export interface Newcomer {
  readonly id: bigint;
  readonly name: string;
  readonly peerUrls: readonly string[];
}

export type AdmissionResult =
  | { readonly kind: "admitted" }
  | { readonly kind: "notLeader" }
  | { readonly kind: "wait"; readonly reason: string }
  | { readonly kind: "refused"; readonly reason: string };

/**
 * The leader's observations of a peer in its current term. Durations are counted in ticks, so that a pause of the leader's own process
 * does not count as silence.
 */
export interface Contact {
  /** Time since the last Raft response. */
  readonly silentMs: number;
  /** Time since the last Raft response or snapshot transfer, whichever was later. */
  readonly idleMs: number;
  /** How long the peer has responded without a gap. Undefined if it is not responding now. */
  readonly steadyMs: number | undefined;
  /** Whether the transport has a working link to the peer. A peer with a blocked disk can be connected and silent. */
  readonly isConnected: boolean;
}

export interface LeaderView {
  readonly cluster: ClusterStatus;
  readonly contact: (id: bigint) => Contact;
  readonly electionMs: number;
}

/** A change to propose, and the member that it affects. */
export interface Decision {
  readonly kind: "change";
  readonly action: "admit" | "promote" | "lapse" | "replace";
  readonly member: Pick<Member, "id" | "name" | "peerUrls">;
  readonly prepared: PreparedChange;
}

/** Thresholds, in election timeouts. */
const timeouts = {
  /** A learner must respond for this long before it is promoted. */
  steady: 0.5,
  /** Silence of a former self with the newcomer's URL. It is short because the newcomer has proved that it owns that address. */
  sameUrl: 1,
  /** Silence of a former self with only the newcomer's name. */
  sameName: 10,
  /** Silence after which a learner loses its slot. */
  lapse: 30,
} as const;

/**
 * Returns the next step for a newcomer. `takeTicket` is called only if nothing but the learner slot can delay the newcomer. It queues the
 * newcomer and returns the number of newcomers ahead. A newcomer that waits for another reason therefore delays no one.
 */
export function decideAdmission(
  newcomer: Newcomer,
  view: LeaderView,
  takeTicket: () => number,
): AdmissionResult | Decision {
  const { cluster } = view;
  const known = checkKnownId(newcomer, cluster);
  if (known !== undefined) return known;
  if (cluster.members.some(({ id, name }) => id === cluster.self && name === ""))
    return wait("the leader is still starting");
  const matches = cluster.members.filter((member) => member.name === newcomer.name || sharesUrl(member, newcomer));
  if (matches.length > 1) {
    const members = matches.map(describe).join(" and ");
    return refuse(
      `the name and the peer URL belong to different members, ${members}; change --name or --advertise, or remove one of these members`,
    );
  }
  const [former] = matches;
  if (former !== undefined && !isGone(former, newcomer, view)) return waitForFormerSelf(former, newcomer);
  if (!hasRespondingQuorum(view)) return wait("fewer than a quorum of the voters are responding to the leader");
  // Removing a learner frees the slot, so it need not wait. The newcomer then queues like any other: a server in a crash loop must not
  // hold the slot forever.
  if (former?.learner === true) return remove("replace", former, cluster);
  const ahead = takeTicket();
  if (ahead > 0)
    return wait(`${ahead === 1 ? "another server is" : `${ahead} other servers are`} waiting to join first`);
  const blockers = slotHolders(cluster);
  const lapsed = blockers.find((learner) => hasLapsed(learner, view));
  if (lapsed !== undefined) return remove("lapse", lapsed, cluster);
  if (blockers.length > 0) return wait(`learner ${blockers.map(describe).join(" and ")} has not been promoted yet`);
  if (former !== undefined) return remove("replace", former, cluster);
  const request = { kind: "add", id: newcomer.id, peerUrls: newcomer.peerUrls, learner: true } as const;
  return { kind: "change", action: "admit", member: newcomer, prepared: prepareUnchecked(request, cluster) };
}

/** Returns the promotion or lapse that is due, if any. */
export function decideUpkeep(view: LeaderView): Decision | undefined {
  if (!hasRespondingQuorum(view)) return undefined;
  for (const learner of view.cluster.members.filter((member) => member.learner)) {
    const decision = learner.name === "" ? lapseIfDue(learner, view) : promoteIfReady(learner, view);
    if (decision !== undefined) return decision;
  }
  return undefined;
}

function lapseIfDue(learner: Member, view: LeaderView): Decision | undefined {
  return hasLapsed(learner, view) ? remove("lapse", learner, view.cluster) : undefined;
}

/** A promotion raises the quorum by at most one. A responding quorum plus a responding learner is therefore a quorum afterwards too. */
function promoteIfReady(learner: Member, { cluster, contact, electionMs }: LeaderView): Decision | undefined {
  const { steadyMs = 0 } = contact(learner.id);
  if (steadyMs < timeouts.steady * electionMs) return undefined;
  try {
    const prepared = prepareChange({ kind: "promote", id: learner.id }, cluster);
    return { kind: "change", action: "promote", member: learner, prepared };
  } catch (error) {
    // The learner has not caught up, or is low on disk space.
    if (error instanceof WireError) return undefined;
    throw error;
  }
}

/** Returns the result for an id that is or was a member's, or undefined for a new id. */
function checkKnownId(newcomer: Newcomer, cluster: ClusterStatus): AdmissionResult | undefined {
  const id = newcomer.id.toString(16);
  if (newcomer.id === 0n || newcomer.name === "" || newcomer.peerUrls.length === 0)
    return refuse("a new member needs an id, a name and a peer URL");
  if (cluster.isRemoved(newcomer.id))
    return refuse(`member ${id} was removed from the cluster, and its id cannot be reused`);
  const member = cluster.members.find((candidate) => candidate.id === newcomer.id);
  if (member === undefined) return undefined;
  if (!member.learner || member.name !== "")
    return refuse(`member ${describe(member)} has already started, and cannot join again under the same id`);
  if (member.peerUrls.join() !== newcomer.peerUrls.join())
    return refuse(`member ${id} was admitted with a different peer URL, ${member.peerUrls.join(",")}`);
  return { kind: "admitted" };
}

/** Whether the newcomer's former self has been silent for long enough to be replaced. */
function isGone(former: Member, newcomer: Newcomer, { cluster, contact, electionMs }: LeaderView): boolean {
  if (former.id === cluster.self) return false;
  const { silentMs, idleMs, isConnected } = contact(former.id);
  if (isConnected) return false;
  if (sharesUrl(former, newcomer)) return silentMs >= timeouts.sameUrl * electionMs;
  return idleMs >= timeouts.sameName * electionMs;
}

function waitForFormerSelf(former: Member, newcomer: Newcomer): AdmissionResult {
  const [what, flag] = sharesUrl(former, newcomer) ? ["peer URL", "--advertise"] : ["name", "--name"];
  return wait(
    `member ${describe(former)} has the same ${what} and was responding recently; it will be replaced if it stays silent. ` +
      `If this server is meant to be an additional member, change ${flag}`,
  );
}

/**
 * Whether a quorum of the voters is responding. A leader that is cut off sees every peer as silent. Without this check it would append a
 * removal, which could be committed after the partition heals.
 */
function hasRespondingQuorum({ cluster, contact }: LeaderView): boolean {
  const voters = cluster.members.filter(({ learner }) => !learner);
  const responding = voters.filter(({ id }) => id === cluster.self || contact(id).steadyMs !== undefined);
  return responding.length >= majority(voters.length);
}

/**
 * Returns the learners that keep another one from being added. Even below --max-learners, a learner that has not published its name does
 * so, because the next newcomer could have the same name.
 */
function slotHolders({ members, rules }: ClusterStatus): readonly Member[] {
  const learners = members.filter(({ learner }) => learner);
  return learners.length >= rules.learnersMax ? learners : learners.filter(({ name }) => name === "");
}

function hasLapsed(learner: Member, { contact, electionMs }: LeaderView): boolean {
  return contact(learner.id).idleMs >= timeouts.lapse * electionMs;
}

function remove(action: "lapse" | "replace", member: Member, cluster: ClusterStatus): Decision {
  return { kind: "change", action, member, prepared: prepareUnchecked({ kind: "remove", id: member.id }, cluster) };
}

/**
 * Prepares a change without etcd's health checks, which take 5 s to notice that a member has come or gone. Adding a learner or removing a
 * silent member cannot cost a quorum that is responding.
 */
function prepareUnchecked(request: ChangeRequest, cluster: ClusterStatus): PreparedChange {
  return prepareChange(request, { ...cluster, rules: { ...cluster.rules, strict: false } });
}

function sharesUrl(member: Member, { peerUrls }: Newcomer): boolean {
  return member.peerUrls.some((url) => peerUrls.includes(url));
}

function describe({ id, name, peerUrls }: Member): string {
  return `${id.toString(16)} (${name === "" ? "" : `${JSON.stringify(name)} at `}${peerUrls.join(",")})`;
}

function wait(reason: string): AdmissionResult {
  return { kind: "wait", reason };
}

function refuse(reason: string): AdmissionResult {
  return { kind: "refused", reason };
}
