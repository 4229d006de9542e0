/** `--dry-run` for `put`, `del`, `txn` and `lease revoke`: reads the affected keys and reports what would change. */
import type {
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  RangeResponse,
  RequestOp,
  ResponseOp,
  TxnRequest,
} from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import type { ReportData } from "../../admin/values/report-json.js";
import { byteText } from "../../base/go/go-formats.js";
import { contains, keyText, rangeToInterval } from "../../base/keys/keys.js";
import { formatCount, leaseId } from "../../base/text/format-numbers.js";
import { ExitCode, Failure } from "../failure.js";
import { noDeadline } from "../session/each-endpoint.js";
import type { Session } from "../session/session.js";
import { oneLineOnTerminal } from "../terminal/streams.js";

/** A dry-run report, as text lines and as JSON. */
interface DryRunReport {
  readonly lines: readonly string[];
  readonly data: ReportData;
}

/** Maximum keys listed in a report. */
const listedKeysMax = 10;

function print(session: Session, { lines, data }: DryRunReport): Promise<void> {
  const text = lines.map((line) => `${oneLineOnTerminal(line)}\n`).join("");
  return session.print({ kind: "report", text, data: { ...data, dry_run: true } });
}

export async function dryRunDeletion(session: Session, request: DeleteRangeRequest): Promise<void> {
  const { kvs, count } = await session.raw.kv.range(deletionPreview(request), session.deadline());
  const { lines, data } = deletionReport(session, { keys: kvs.map(({ key }) => key), count });
  await print(session, { lines, data: { endpoints: session.endpoints, ...data } });
}

function deletionPreview({
  key,
  rangeEnd,
}: DeleteRangeRequest): Pick<RangeRequest, "key" | "rangeEnd" | "keysOnly" | "limit"> {
  return { key, rangeEnd, keysOnly: true, limit: BigInt(listedKeysMax) };
}

/** The keys that would be deleted: the first few, and the total count. */
interface KeysToDelete {
  readonly keys: readonly Uint8Array[];
  readonly count: bigint;
}

function deletionReport(session: Session, { keys, count }: KeysToDelete): DryRunReport {
  const listedKeys = keys.slice(0, listedKeysMax);
  const others = Number(count) - listedKeys.length;
  const lines = [
    `Would delete ${formatCount(Number(count), "key")} from ${session.endpoints.join(",")}`,
    ...listedKeys.map((key) => `  ${byteText(key)}`),
    ...(others === 0 ? [] : [`  and ${formatCount(others, "other")}`]),
  ];
  return { lines, data: { deleted: count, first_keys: listedKeys.map((key) => ({ key })) } };
}

export async function dryRunPut(session: Session, request: PutRequest): Promise<void> {
  const { header, kvs } = await session.raw.kv.range({ key: request.key, keysOnly: true }, session.deadline());
  await print(session, await putReport(session, request, { header, kvs }));
}

/**
 * Throws Failure (exit code 1) with the server's message if the server would reject the put. `keyRevision` is undefined if the key does not
 * exist.
 */
async function checkPut(session: Session, request: PutRequest, keyRevision: bigint | undefined): Promise<void> {
  const { lease, ignoreLease, ignoreValue } = request;
  if (ignoreLease && lease !== 0n) throw new Failure(ExitCode.Error, status.LeaseProvided.message);
  if (keyRevision === undefined && (ignoreValue || ignoreLease))
    throw new Failure(ExitCode.Error, status.KeyNotFound.message);
  if (lease === 0n) return;
  const { TTL } = await session.raw.lease.leaseTimeToLive({ ID: lease }, session.deadline());
  if (TTL < 0n) throw new Failure(ExitCode.Error, status.LeaseNotFound.message);
}

/** Checks a put and describes its effect, given a read of its key. */
async function putReport(
  session: Session,
  request: PutRequest,
  { header, kvs }: Pick<RangeResponse, "header" | "kvs">,
): Promise<DryRunReport> {
  const { key } = request;
  const keyRevision = kvs[0]?.modRevision;
  await checkPut(session, request, keyRevision);
  return keyRevision === undefined
    ? { lines: [`Would create ${byteText(key)}`], data: { key, outcome: "created", revision: header?.revision ?? 0n } }
    : {
        lines: [`Would replace ${byteText(key)}, which is at revision ${keyRevision}`],
        data: { key, outcome: "replaced", revision: keyRevision },
      };
}

/** Reports what `lease revoke` would delete. If the lease does not exist, throws the same Failure (exit code 1) as the real command. */
export async function dryRunRevocation(session: Session, lease: bigint): Promise<void> {
  const { TTL, keys } = await session.raw.lease.leaseTimeToLive({ ID: lease, keys: true }, session.deadline());
  if (TTL < 0n) throw new Failure(ExitCode.Error, `failed to revoke lease (${status.LeaseNotFound.message})`);
  const toDelete = { keys: keys.toSorted((left, right) => Buffer.compare(left, right)), count: BigInt(keys.length) };
  const { lines, data } = deletionReport(session, toDelete);
  await print(session, {
    lines: [`Would revoke lease ${leaseId(lease)}`, ...lines],
    data: { endpoints: session.endpoints, lease: String(lease), ...data },
  });
}

/** Evaluates the compares and reports what the selected branch would change. */
export async function dryRunTxn(session: Session, request: Pick<TxnRequest, "compare" | "success" | "failure">) {
  const { compare, success, failure } = request;
  for (const requests of [success, failure]) checkDuplicateKeys(requests);
  const reads = { compare, success: success.map(toRead), failure: failure.map(toRead) };
  const { header, succeeded, responses } = await session.raw.kv.txn(reads, noDeadline);
  const changes: DryRunReport[] = [];
  for (const [at, { request: change }] of (succeeded ? success : failure).entries()) {
    const { kvs, count } = rangeIn(responses[at]);
    if (change?.$case === "requestDeleteRange") {
      changes.push(deletionReport(session, { keys: kvs.map(({ key }) => key), count }));
    } else if (change?.$case === "requestPut") {
      changes.push(await putReport(session, change.value, { header, kvs }));
    }
  }
  const verdict = succeeded ? "SUCCESS: all compares are true" : "FAILURE: at least one compare is false";
  const lines = changes.length === 0 ? ["Would change nothing"] : changes.flatMap((change) => change.lines);
  const data = { endpoints: session.endpoints, succeeded, changes: changes.map((change) => change.data) };
  await print(session, { lines: [verdict, ...lines], data });
}

/**
 * Converts a transaction operation to the read that a dry run sends instead. A `get` becomes a count-only read, which fails in the same
 * cases as the `get` but returns no keys.
 */
function toRead({ request }: RequestOp) {
  switch (request?.$case) {
    case "requestPut":
      return read({ key: request.value.key, keysOnly: true });
    case "requestDeleteRange":
      return read(deletionPreview(request.value));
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

function rangeIn(op: ResponseOp | undefined) {
  const response = op?.response;
  return response?.$case === "responseRange" ? response.value : { kvs: [], count: 0n };
}

/**
 * Throws Failure (exit code 1) with the server's message if a key is put twice, or is both put and deleted. The server cannot run this
 * check itself, because a dry run sends only reads.
 */
function checkDuplicateKeys(requests: readonly RequestOp[]): void {
  const deleted = requests.flatMap(({ request }) => {
    return request?.$case === "requestDeleteRange" ? [rangeToInterval(request.value.key, request.value.rangeEnd)] : [];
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
