/** Applies commands that change cluster membership, the cluster version, the downgrade target or the trust document. */
import { DowngradeRequest_DowngradeAction as Action, type DowngradeRequest } from "../../../proto/gen/etcd/rpc.js";
import type { ClusterVersionSet, MemberPublish, TrustSet } from "../../../proto/gen/internal/command.js";
import { Code, status, WireError } from "../../../proto/status.js";
import { invariant } from "../../base/invariant.js";
import type { MembershipChange } from "../raft/types.js";
import { isTimelineCommand, setTimeline } from "./backup-metadata.js";
import type { StateHash } from "./checks/hash.js";
import type { StateStore } from "./file/state-file-connection.js";
import type { CommandBody, Member } from "./types.js";

/** The state that these commands modify. */
export interface ClusterParts {
  readonly store: StateStore;
  readonly hash: StateHash;
}

/** Stores a member's name and client URLs. Throws WireError MemberNotFound. */
export function publishMember(parts: ClusterParts, command: MemberPublish): void {
  if (isTimelineCommand(command)) return setTimeline(parts.store.tables.meta, command);
  const { id, name, clientUrls } = command;
  const member = find(parts, id);
  if (member === undefined) throw new WireError(status.MemberNotFound);
  put(parts, { ...member, name, clientUrls });
}

/**
 * Applies a membership change to the state. The change already took effect in the Raft core when its entry was committed. The leader
 * validated the change against this same state, so any mismatch here is an invariant violation.
 */
export function changeMembers(parts: ClusterParts, change: MembershipChange, body: CommandBody): void {
  const { member: id } = change;
  const existing = find(parts, id);
  const details = { op: change.op, command: body.$case, id };
  invariant(matchesCommand(change, body), "a Raft configuration change must match its membership command", details);
  invariant(
    (existing === undefined) === (body.$case === "memberAdd"),
    "a membership change must add a new member or refer to an existing member",
    details,
  );
  invariant(!parts.store.tables.removed.has(id), "a membership change must not refer to a removed member", details);
  if (body.$case === "memberAdd") {
    const { peerUrls, learner } = body.value;
    put(parts, { id, name: "", peerUrls, clientUrls: [], learner });
  }
  if (existing === undefined) return;
  if (body.$case === "memberUpdate") put(parts, { ...existing, peerUrls: body.value.peerUrls });
  if (body.$case === "memberRemove") remove(parts, id);
  if (body.$case === "memberPromote") {
    invariant(existing.learner, "the member to promote must be a learner", details);
    put(parts, { ...existing, learner: false });
  }
}

/** Whether the command and the Raft configuration change describe the same operation. */
function matchesCommand({ op, member }: MembershipChange, body: CommandBody): boolean {
  switch (op) {
    case "addVoter":
    case "addLearner":
      return body.$case === "memberAdd" && body.value.id === member && body.value.learner === (op === "addLearner");
    case "promote":
      return body.$case === "memberPromote" && body.value.id === member;
    case "remove":
      return body.$case === "memberRemove" && body.value.id === member;
    case "update":
      return body.$case === "memberUpdate" && body.value.id === member;
  }
}

function find({ store }: ClusterParts, id: bigint): Member | undefined {
  return store.tables.members.all().find((existing) => existing.id === id);
}

function put({ store, hash }: ClusterParts, member: Member): void {
  const { id, name, peerUrls, clientUrls, learner } = member;
  store.tables.members.put(member);
  hash.record("member", id, name, peerUrls, clientUrls, learner);
}

function remove({ store, hash }: ClusterParts, id: bigint): void {
  store.tables.members.remove(id);
  store.tables.removed.insert(id);
  hash.record("removed", id);
}

export function setClusterVersion({ store, hash }: ClusterParts, { version }: ClusterVersionSet): void {
  store.tables.meta.putText("cluster_version", version);
  hash.record("clusterVersion", version);
}

/** Sets or clears the downgrade target. The request was validated before it was proposed. */
export function downgrade({ store, hash }: ClusterParts, { action, version }: DowngradeRequest): void {
  const { meta } = store.tables;
  switch (action) {
    case Action.VALIDATE:
      return;
    case Action.ENABLE:
      if (meta.text("downgrade_target") !== undefined) throw new WireError(status.DowngradeInProcess);
      meta.putText("downgrade_target", version);
      hash.record("downgrade", version);
      return;
    case Action.CANCEL:
      meta.removeText("downgrade_target");
      hash.record("downgrade", "");
      return;
  }
  throw new WireError(status.UnknownMethod);
}

/** Replaces the trust document. Throws a WireError with the code ABORTED if another change came first. */
export function setTrust({ store, hash }: ClusterParts, { expectedVersion, document }: TrustSet): void {
  const { meta } = store.tables;
  const version = meta.number("trust_version") ?? 0;
  if (BigInt(version) !== expectedVersion)
    throw new WireError({ code: Code.ABORTED, message: "tokens or certificates were changed concurrently; try again" });
  meta.putNumber("trust_version", version + 1);
  meta.putText("trust", document);
  hash.record("trust", document);
}
