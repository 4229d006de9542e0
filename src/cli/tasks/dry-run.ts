/** `--dry-run` for `put`, `del`, `txn` and `lease revoke`: reads the affected keys and reports what would change. */
import type {
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  RequestOp,
  ResponseOp,
  TxnRequest,
} from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { byteText } from "../../base/go.js";
import { contains, intervalOf, keyText } from "../../base/keys.js";
import { counted, leaseId } from "../../base/shown-numbers.js";
import { ExitCode, Failure } from "../../explore/failure.js";
import type { ReportData } from "../../explore/values/report-json.js";
import { withoutLimit } from "../session/each-endpoint.js";
import type { Session } from "../session/session.js";
import { escapeLineFeeds } from "../terminal/control-characters.js";

/** A dry-run report, as text lines and as JSON. */
interface Told {
  readonly lines: readonly string[];
  readonly data: ReportData;
}

/** Maximum keys listed in a report. */
const namedMax = 10;

function print(session: Session, { lines, data }: Told): Promise<void> {
  const text = lines.map((line) => `${session.isForPerson ? escapeLineFeeds(line) : line}\n`).join("");
  return session.print({ kind: "report", text, data: { ...data, dry_run: true } });
}

export async function rehearseDeletion(session: Session, request: DeleteRangeRequest): Promise<void> {
  const { kvs, count } = await session.raw.kv.range(doomedBy(request), session.deadline());
  const { lines, data } = deletionTold(session, { keys: kvs.map(({ key }) => key), count });
  await print(session, { lines, data: { endpoints: session.endpoints, ...data } });
}

function doomedBy({
  key,
  rangeEnd,
}: DeleteRangeRequest): Pick<RangeRequest, "key" | "rangeEnd" | "keysOnly" | "limit"> {
  return { key, rangeEnd, keysOnly: true, limit: BigInt(namedMax) };
}

/** The keys that would be deleted: the first few, and the total count. */
interface Doomed {
  readonly keys: readonly Uint8Array[];
  readonly count: bigint;
}

function deletionTold(session: Session, { keys, count }: Doomed): Told {
  const named = keys.slice(0, namedMax);
  const others = Number(count) - named.length;
  const lines = [
    `Would delete ${counted(Number(count), "key")} from ${session.endpoints.join(",")}`,
    ...named.map((key) => `  ${byteText(key)}`),
    ...(others === 0 ? [] : [`  and ${counted(others, "other")}`]),
  ];
  return { lines, data: { deleted: count, first_keys: named.map((key) => ({ key })) } };
}

export async function rehearsePut(session: Session, request: PutRequest): Promise<void> {
  const { header, kvs } = await session.raw.kv.range({ key: request.key, keysOnly: true }, session.deadline());
  const there = kvs[0]?.modRevision;
  await mustBePossible(session, request, there);
  await print(session, putTold(request, { there, store: header?.revision ?? 0n }));
}

/** Throws Failure (1) with the server's message if the server would reject the put. `there` is undefined if the key does not exist. */
async function mustBePossible(session: Session, request: PutRequest, there: bigint | undefined): Promise<void> {
  const { lease, ignoreLease, ignoreValue } = request;
  if (ignoreLease && lease !== 0n) throw new Failure(ExitCode.Error, status.LeaseProvided.message);
  if (there === undefined && (ignoreValue || ignoreLease))
    throw new Failure(ExitCode.Error, status.KeyNotFound.message);
  if (lease === 0n) return;
  const { TTL } = await session.raw.lease.leaseTimeToLive({ ID: lease }, session.deadline());
  if (TTL < 0n) throw new Failure(ExitCode.Error, status.LeaseNotFound.message);
}

/** The key's mod revision, if the key exists, and the store's revision. */
interface Place {
  readonly there: bigint | undefined;
  readonly store: bigint;
}

function putTold({ key }: PutRequest, { there, store }: Place): Told {
  return there === undefined
    ? { lines: [`Would create ${byteText(key)}`], data: { key, outcome: "created", revision: store } }
    : {
        lines: [`Would replace ${byteText(key)}, which is at revision ${there}`],
        data: { key, outcome: "replaced", revision: there },
      };
}

/** Throws Failure (1) with the message of `lease revoke` if the lease does not exist. */
export async function rehearseRevocation(session: Session, lease: bigint): Promise<void> {
  const { TTL, keys } = await session.raw.lease.leaseTimeToLive({ ID: lease, keys: true }, session.deadline());
  if (TTL < 0n) throw new Failure(ExitCode.Error, `failed to revoke lease (${status.LeaseNotFound.message})`);
  const doomed = { keys: keys.toSorted((left, right) => Buffer.compare(left, right)), count: BigInt(keys.length) };
  const { lines, data } = deletionTold(session, doomed);
  await print(session, {
    lines: [`Would revoke lease ${leaseId(lease)}`, ...lines],
    data: { endpoints: session.endpoints, lease, ...data },
  });
}

/** Evaluates the compares and reports what the selected branch would change. */
export async function rehearseTxn(session: Session, request: Pick<TxnRequest, "compare" | "success" | "failure">) {
  const { compare, success, failure } = request;
  for (const requests of [success, failure]) mustNotMeet(requests);
  const looks = { compare, success: success.map(look), failure: failure.map(look) };
  const { header, succeeded, responses } = await session.raw.kv.txn(looks, withoutLimit);
  const changes: Told[] = [];
  for (const [at, { request: change }] of (succeeded ? success : failure).entries()) {
    const { kvs, count } = rangeIn(responses[at]);
    if (change?.$case === "requestDeleteRange") {
      changes.push(deletionTold(session, { keys: kvs.map(({ key }) => key), count }));
    } else if (change?.$case === "requestPut") {
      const there = kvs[0]?.modRevision;
      await mustBePossible(session, change.value, there);
      changes.push(putTold(change.value, { there, store: header?.revision ?? 0n }));
    }
  }
  const way = succeeded ? "SUCCESS: all compares are true" : "FAILURE: at least one compare is false";
  const lines = changes.length === 0 ? ["Would change nothing"] : changes.flatMap((change) => change.lines);
  const data = { endpoints: session.endpoints, succeeded, changes: changes.map((change) => change.data) };
  await print(session, { lines: [way, ...lines], data });
}

/** Returns the read that replaces a request in a dry run. The read for a `get` fails if the `get` would, but returns no keys. */
function look({ request }: RequestOp) {
  switch (request?.$case) {
    case "requestPut":
      return read({ key: request.value.key, keysOnly: true });
    case "requestDeleteRange":
      return read(doomedBy(request.value));
    case "requestRange":
      return read({ ...request.value, countOnly: true });
    case "requestTxn":
    case undefined:
      throw new Failure(ExitCode.InvalidInput, "unsupported request type in the transaction");
  }
}

function read(value: Partial<RangeRequest>) {
  return { request: { $case: "requestRange", value } } as const;
}

function rangeIn(answer: ResponseOp | undefined) {
  const response = answer?.response;
  return response?.$case === "responseRange" ? response.value : { kvs: [], count: 0n };
}

/**
 * Throws Failure (1), like the server, if a key is put twice, or both put and deleted. The server cannot check this in a dry run, because
 * reads may overlap.
 */
function mustNotMeet(requests: readonly RequestOp[]): void {
  const deleted = requests.flatMap(({ request }) => {
    return request?.$case === "requestDeleteRange" ? [intervalOf(request.value.key, request.value.rangeEnd)] : [];
  });
  const put = new Set<string>();
  for (const { request } of requests) {
    if (request?.$case !== "requestPut") continue;
    const key = keyText(request.value.key);
    if (put.has(key) || deleted.some((interval) => contains(interval, key))) {
      throw new Failure(ExitCode.Error, status.DuplicateKey.message);
    }
    put.add(key);
  }
}
