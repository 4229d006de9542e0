/**
 * Applies the same random history to a real etcd and to litecd's state machine. Results, pairs and the hash at every revision must match.
 */
import type { ServiceError } from "@grpc/grpc-js";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RequestOp, TxnRequest, TxnResponse } from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import { validateTxn } from "../../../src/server/api/kv-validate.js";
import type { CommandBody } from "../../../src/server/state/types.js";
import { type RawClient, rawClient } from "../../support/clients/raw-client.js";
import { fc } from "../../support/fast-check.js";
import { type RealEtcd, startRealEtcd } from "../../support/real-etcd.js";
import { command, rangeRequest } from "./command-arbitraries.js";
import { showRange, showResult } from "./model.js";
import { failure, StateFixture } from "./state-fixture.js";

/** Errors that arise when a command is applied. All others are detected before it is proposed. */
const decidedByApply = new Set<string>(
  [status.LeaseNotFound, status.LeaseExist, status.KeyNotFound, status.Compacted, status.FutureRev].map(
    (s) => s.message,
  ),
);

type CallResult<T> = { readonly value: T } | { readonly failure: string };

async function call<T>(response: Promise<T>): Promise<CallResult<T>> {
  try {
    return { value: await response };
  } catch (error) {
    return { failure: (error as ServiceError).details };
  }
}

/** Excludes transactions with ignore_value or ignore_lease, which crash etcd 3.5.30 permanently if the same transaction deletes the key. */
function isComparable(body: CommandBody): boolean {
  return body.$case !== "txn" || (branchOps(body.value).every(isComparableStep) && !writesKeyTwice(body.value));
}

/** litecd never proposes such a transaction. etcd accepts a put after an open-ended delete, and its hash then treats the key as deleted. */
function writesKeyTwice(request: TxnRequest): boolean {
  try {
    validateTxn(request, Infinity);
    return false;
  } catch (error) {
    if (error instanceof WireError) return error.message === status.DuplicateKey.message;
    throw error;
  }
}

function isComparableStep({ request }: RequestOp): boolean {
  switch (request?.$case) {
    case "requestPut":
      return !request.value.ignoreValue && !request.value.ignoreLease;
    case "requestTxn":
      return branchOps(request.value).every(isComparableStep);
    case "requestRange":
    case "requestDeleteRange":
    case undefined:
      return true;
  }
}

function branchOps({ success, failure: other }: TxnRequest): RequestOp[] {
  return [...success, ...other];
}

describe("a history applied to both litecd and a real etcd", () => {
  let etcd: RealEtcd;
  let client: RawClient;
  let fixture: StateFixture;
  beforeAll(async () => {
    etcd = await startRealEtcd();
    client = rawClient(new URL(etcd.endpoint).host);
    fixture = new StateFixture();
  });
  afterAll(async () => {
    client?.close();
    fixture?.close();
    await etcd?.stop();
  });

  /** Moves a compaction close to the newest revision. Otherwise most would target a compacted or future revision. */
  function retargetCompaction(body: CommandBody): CommandBody {
    if (body.$case !== "compact") return body;
    const revision = BigInt(fixture.reader.revision()) - (body.value.revision % 10n);
    return { $case: "compact", value: { ...body.value, revision } };
  }

  function send(body: CommandBody): Promise<CallResult<{ header: { revision: bigint } | undefined }>> {
    switch (body.$case) {
      case "put":
        return call(client.put(body.value));
      case "deleteRange":
        return call(client.deleteRange(body.value));
      case "txn":
        return call(client.txn(body.value));
      case "compact":
        return call(client.compact({ ...body.value, physical: true }));
      case "leaseGrant":
        return call(client.leaseGrant({ ID: body.value.id, TTL: 3600n }));
      case "leaseRevoke":
        return call(client.leaseRevoke({ ID: body.value.id }));
      case "leaseCheckpoint":
      case "alarm":
      case "memberPublish":
      case "memberAdd":
      case "memberRemove":
      case "memberUpdate":
      case "memberPromote":
      case "skipRevisions":
      case "clusterVersionSet":
      case "timeMark":
      case "downgrade":
      case "trustSet":
      case "moved":
      case "auth":
        throw new Error(`unexpected command in the history: ${body.$case}`);
    }
  }

  async function compareHashes(): Promise<void> {
    const newest = fixture.reader.revision();
    for (let revision = Math.max(fixture.reader.compactRevision() + 1, 1); revision <= newest; revision++) {
      const theirs = await call(client.hashKv({ revision: BigInt(revision) }));
      const { hash, compactRevision } = fixture.reader.hashKv(revision);
      expect(theirs).toMatchObject({ value: { hash, compactRevision: BigInt(compactRevision) } });
    }
  }

  async function compareRange(request: Parameters<typeof fixture.reader.range>[0]): Promise<void> {
    const theirs = await call(client.range(request));
    try {
      const ours = showRange(fixture.reader.range(request));
      expect("value" in theirs && showRange({ ...theirs.value, count: Number(theirs.value.count) })).toEqual(ours);
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      expect(theirs).toEqual({ failure: error.message });
    }
  }

  it("yields the same pairs and hashes", async () => {
    const seed = 20261120;
    const commands = fc.sample(command, { seed, numRuns: 600 }).filter(isComparable);
    const ranges = fc.sample(rangeRequest, { seed, numRuns: 600 });
    let applied = 0;
    for (const [at, drawn] of commands.entries()) {
      const body = retargetCompaction(drawn);
      const theirs = await send(body);
      if ("failure" in theirs && !decidedByApply.has(theirs.failure)) continue;
      const ours = fixture.apply(body);
      applied += 1;
      expect({ at, failure: failure(ours) }).toEqual({
        at,
        failure: "failure" in theirs ? theirs.failure : undefined,
      });
      if ("value" in theirs) expect(BigInt(ours.result.revision)).toBe(theirs.value.header?.revision);
      if ("value" in theirs && "responses" in theirs.value) {
        const response = { kind: "txn" as const, response: theirs.value as TxnResponse };
        expect(showResult(ours.result)).toEqual(showResult({ kind: "ok", revision: 0, response }));
      }
      const request = ranges[at];
      if (request !== undefined) await compareRange(request);
      if (at % 40 === 0) await compareHashes();
    }
    await compareHashes();
    expect(applied).toBeGreaterThan(300);
    expect(fixture.reader.revision()).toBeGreaterThan(150);
  });
});
