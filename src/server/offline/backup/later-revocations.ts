/**
 * Carries the revocations and the deletions of users that follow a restore point into the restored state. Otherwise a restore to before an
 * incident would let in whoever caused it. They are read from the timeline's latest state, because the log also has commands that failed.
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { findTimelines } from "../../../backup/backup-end.js";
import { BackupRefused } from "../../../backup/format/errors.js";
import { isAgentTimeline } from "../../../backup/format/names.js";
import { errorMessage } from "../../../base/error-values.js";
import type { TrustDocument } from "../../managed/trust-document.js";
import { createScratchDirectory, firstStateFile } from "../../sqlite/data-directory-files.js";
import { isDiskFull } from "../../sqlite/storage-errors.js";
import { serverCaller } from "../../state/auth/auth-types.js";
import { encodeCommand } from "../../state/command-codec.js";
import { openStateReader } from "../../state/file/open-reader.js";
import { openState } from "../../state/file/open-state.js";
import type { CommandBody } from "../../state/types.js";
import { OfflineRefused } from "../snapshot-files.js";
import { rebuildState } from "./rebuild.js";
import type { BackupRequest, ReachedPoint, ReachedState, RestoreRequest } from "./types.js";

type Access = ReturnType<typeof readAccess>;

const laterTimeline =
  "revocations and deletions of users in later timelines are not carried over: repeat them; 'litecd init --ca-keys' needs --revive-credentials";

/** Like `rebuildState`. The warnings list what was carried over. Only a file can reach `litecd init`, which needs the trust document. */
export async function rebuildWithRevocations(
  dir: string,
  request: RestoreRequest,
  output: "file" | "member",
): Promise<ReachedPoint> {
  let state: ReachedState | undefined;
  const point = await rebuildState(dir, { ...request, onReached: (reached) => (state = reached) });
  request.check(point);
  // An agent's latest snapshot may be hours old, or that of a cluster that has lost its data.
  if (state === undefined || request.revivesCredentials === true || isAgentTimeline(point.timeline)) return point;
  const then = readAccess(dir);
  if (then.users.length === 0) return point;
  const resumed = point.warnings.length === 0 ? { path: join(dir, firstStateFile), state } : undefined;
  const now = request.target.kind === "latest" ? then : await readLatestAccess(dir, { ...request, resumed });
  const isDeleted = (name: string): boolean =>
    !now.users.includes(name) || accountId(now, name) !== accountId(then, name);
  const deleted = then.users.filter((name) => name !== "root" && isDeleted(name));
  const commands = deleted.map(
    (name): CommandBody => ({ $case: "auth", value: { op: { $case: "userDelete", value: { name } } } }),
  );
  const notes = deleted.map((name) => `user ${JSON.stringify(name)} was deleted later, and stays deleted`);
  const revocationsFrom = { url: request.url, timeline: point.timeline, index: now.index, timeMs: now.timeMs };
  const { newer } = await findTimelines(request.store, revocationsFrom, request.signal);
  if (output === "file" && then.trust !== undefined && now.trust !== undefined) {
    // The latest document lacks the records of expired certificates and of replaced CAs.
    const records = [...then.trust.certificates, ...now.trust.certificates];
    const certificates = [...new Map(records.map((record) => [record.serial, record])).values()];
    const document = JSON.stringify({ ...now.trust, certificates, revocationsFrom } satisfies TrustDocument);
    commands.push({ $case: "trustSet", value: { expectedVersion: BigInt(then.trustVersion), document } });
    const count = countRevoked(certificates) - countRevoked(then.trust.certificates);
    if (count > 0) notes.push(`certificates that were revoked later stay revoked: ${count}`);
  }
  if (commands.length > 0) apply(dir, state, commands);
  return {
    ...point,
    warnings: [
      ...point.warnings,
      ...notes.map((note) => `${note}; --revive-credentials undoes that too`),
      ...(newer === undefined ? [] : [laterTimeline]),
    ],
  };
}

/** The id changes when a user of a managed cluster is deleted and added again. */
function accountId({ trust }: Access, name: string): string | undefined {
  return trust?.accounts?.find(({ user }) => user === name)?.id;
}

function countRevoked(records: TrustDocument["certificates"]): number {
  return records.filter(({ revoked }) => revoked).length;
}

function readAccess(dir: string) {
  const state = openStateReader({ dir, file: firstStateFile });
  try {
    const { reader } = state;
    const text = reader.trustDocument();
    return {
      users: reader
        .auth()
        .users()
        .map(({ name }) => name),
      trust: text === undefined ? undefined : (JSON.parse(text) as TrustDocument),
      trustVersion: reader.trustVersion(),
      ...reader.committedState(),
    };
  } finally {
    state.close();
  }
}

async function readLatestAccess(parent: string, request: BackupRequest): Promise<Access> {
  const dir = createScratchDirectory(parent);
  try {
    const { doubts } = await rebuildState(dir, { ...request, target: { kind: "latest" } });
    if (doubts.length > 0) throw new BackupRefused(doubts.join("; "));
    return readAccess(dir);
  } catch (error) {
    if (!(error instanceof BackupRefused || error instanceof OfflineRefused || isDiskFull(error))) throw error;
    const problem = `cannot read the revocations and deletions of users that follow this point: ${errorMessage(error)}`;
    throw new BackupRefused(
      `${problem}; to restore without them, pass --revive-credentials, and repeat them afterwards`,
    );
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

function apply(dir: string, { index, term, clusterId }: ReachedState, commands: readonly CommandBody[]): void {
  const state = openState({ dir, file: firstStateFile, clusterId: BigInt(clusterId), unsafeNoFsync: true });
  try {
    const encoded = commands.map((body) => encodeCommand({ origin: 0n, boot: 0, sequence: 0 }, body, serverCaller));
    state.apply(encoded.map((data, at) => ({ index: index + at + 1, term, kind: "command", data })));
    state.close();
  } finally {
    state.abandon();
  }
}
