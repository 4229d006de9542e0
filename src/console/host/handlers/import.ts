/** The handler that imports an export or configuration files, with litectl's readers. Loaded only if the console was started with --write. */
import { Readable } from "node:stream";
import { detectFormat, inputFormats, withFormatAdvice } from "../../../admin/config/detect-format.js";
import { refuseStaleItems } from "../../../admin/config/plan.js";
import { describeBlanks, readConfig, toRecords } from "../../../admin/config/read-config.js";
import type { ConfigSource } from "../../../admin/config/read-file.js";
import { checkReadOptions, parseReadOptions } from "../../../admin/config/read-options.js";
import { checkEntrySize, defaultRequestBytesMax } from "../../../admin/config/write-plan.js";
import type { ClusterCalls } from "../../../admin/connected-cluster.js";
import { OperationError } from "../../../admin/operation-error.js";
import type { WriteRules } from "../../../admin/transfer/batch-writer.js";
import { checkRecords, Import, type ImportPlan, rejectConflictingDuplicates } from "../../../admin/transfer/import.js";
import { type Findings, readExport } from "../../../admin/transfer/import-reader.js";
import { OutdatedPreviewError, Preview } from "../../../admin/transfer/preview.js";
import { byteText, byteTextToBytes, InputError } from "../../../base/go/go-formats.js";
import { contains, endsInName, keyText } from "../../../base/keys/keys.js";
import type { PlannedChange } from "../../import-messages.js";
import type { ApiRequest, ApiResponse, Step } from "../../messages.js";
import { changedLines, secretFlag } from "../format-values.js";
import { asByteText, asKeyText, type RequestContext } from "../request-context.js";
import { withProgress } from "./copy-and-move.js";
import { toStep } from "./revert.js";

/** A server's default limit on operations per transaction. The import uses smaller transactions if the server has a lower limit. */
const opsMax = 128;
const plannedChangesMax = 500;

/** Validated input. */
interface Input {
  readonly records: () => ReturnType<typeof readExport>;
  readonly remarks: readonly string[];
  /** Set for configuration, which has no leases. */
  readonly keepsLeases?: boolean;
}

/** Validates all of the input and makes the plan. Writes only if that plan is the confirmed one. */
export async function importFiles(
  { scope }: RequestContext,
  request: ApiRequest<"import">,
): Promise<ApiResponse<"import">> {
  const { existing, withLeases } = request;
  const prefix = byteTextToBytes(request.prefix);
  const [changes, steps]: [PlannedChange[], Step[]] = [[], []];
  const preview = new Preview();
  const plan: ImportPlan = {
    move: { prefix, destPrefix: prefix },
    existing: "refuse",
    leaseTime: withLeases ? "granted" : "none",
    withAuth: false,
    opsMax,
    mode: "dry-run",
    preview,
    onDifference: (entry, stored) => {
      if (stored === undefined && !scope.writable.some((interval) => contains(interval, keyText(entry.key))))
        throw new InputError(`your roles do not permit writing ${byteText(entry.key)}`);
      if (changes.length < plannedChangesMax) changes.push(toChange(entry, stored));
    },
    onCommit: (keys, revision) => steps.push(toStep(keys, revision)),
  };
  const input = await readInput(scope.cluster, request, plan);
  const planned = await run(scope.cluster, plan, input);
  changes.sort((one, other) => (one.key < other.key ? -1 : 1));
  const report = { remark: input.remarks.join("\n"), changes, steps, digest: preview.digest };
  if (existing === "look") return { ...planned, ...report };
  if (preview.digest !== request.digest) return { ...planned, ...report, written: 0, isOutdated: true };
  return { ...(await run(scope.cluster, { ...plan, existing, mode: "write" }, input)), ...report };
}

type Counts = Omit<ApiResponse<"import">, "remark" | "changes" | "steps" | "digest">;

async function run(
  cluster: ClusterCalls,
  plan: ImportPlan,
  { records: read, keepsLeases = false }: Input,
): Promise<Counts> {
  using work = new Import(cluster, { ...plan, keepsLeases });
  let [keys, isOutdated] = [0, false];
  try {
    for await (const records of read()) {
      keys += records.filter(({ record }) => record.kind === "key").length;
      await work.take(records);
    }
    await work.finish();
  } catch (error) {
    await work.drained().catch(() => undefined); // wait for in-flight writes so that they are counted; report the first error
    isOutdated = error instanceof OutdatedPreviewError;
    if (!isOutdated) throw withProgress(error, plan.mode === "write" ? work.counts.written + work.counts.replaced : 0);
  }
  const { written, replaced, unchanged, conflict, kept, expired } = work.counts;
  const firstConflict = work.firstConflict === "" ? undefined : work.firstConflict;
  const leftOut = keys - work.done + expired;
  return { written, replaced, unchanged, conflicts: conflict + kept, firstConflict, leftOut, isOutdated };
}

function toChange(...[entry, stored]: Parameters<NonNullable<WriteRules["onDifference"]>>): PlannedChange {
  const [key, before] = [byteText(entry.key), stored?.value ?? new Uint8Array()];
  const leaseChange =
    entry.lease === (stored?.lease ?? 0n)
      ? []
      : [entry.lease === 0n ? " loses its lease" : " gets the lease of the export"];
  const lines = [...changedLines(before, entry.value), ...leaseChange];
  return { key, isNew: stored === undefined, lines, isSecret: secretFlag(key, before, entry.value).isSecret };
}

/** Throws OperationError or InputError if the input cannot be imported. */
async function readInput(cluster: ClusterCalls, request: ApiRequest<"import">, plan: ImportPlan): Promise<Input> {
  const options = parseReadOptions(request);
  const sources = await toSources(request);
  const [first] = sources;
  if (first?.format === "jsonl" && sources.length === 1) {
    const input = await checkExport(first, plan).catch((error: unknown) => {
      throw error instanceof OperationError
        ? new OperationError(error.kind, withFormatAdvice(error.message, first))
        : error;
    });
    checkReadOptions(options, [first.format]);
    return input;
  }
  if (endsInName(request.prefix))
    throw new InputError('the prefix of a configuration must end in a separator such as "/"');
  const config = await readConfig(sources, plan.move.prefix, options);
  for (const entry of config.entries) checkEntrySize(entry, defaultRequestBytesMax);
  if (options.isTraefik) await refuseStaleItems(cluster, config.entries, plan.move);
  const emptyMaps =
    config.emptyMaps.length === 0 ? [] : [`Empty maps are left out: ${config.emptyMaps.map(asByteText).join(", ")}`];
  const remarks = [
    ...config.warnings.map((warning) => `Warning: ${warning}`),
    ...describeBlanks(config, options),
    ...emptyMaps,
  ];
  return { records: () => toRecords(config.entries), remarks, keepsLeases: true };
}

async function toSources({ files, format = "" }: ApiRequest<"import">): Promise<readonly ConfigSource[]> {
  const given = inputFormats.find((known) => known === format);
  if (given === undefined && format !== "") throw new InputError(`unknown format: use ${inputFormats.join(", ")}`);
  if (given === "dir") {
    const contents = new Map(files.map((file) => [asKeyText(file.name), Buffer.from(file.content, "base64")]));
    return [{ name: "the folder", format: given, files: contents, chunks: () => Readable.from([]) }];
  }
  return await Promise.all(
    files.map(async (file) => {
      const bytes = Buffer.from(file.content, "base64");
      const chunks = (): AsyncIterable<Uint8Array> => Readable.from([bytes]);
      const detected = await detectFormat(file.name, chunks(), given);
      return {
        name: file.name,
        format: detected ?? "jsonl",
        isFormatGiven: given !== undefined,
        isRecognized: detected !== undefined,
        chunks,
      };
    }),
  );
}

async function checkExport({ chunks }: ConfigSource, plan: ImportPlan): Promise<Input> {
  let findings: Findings | undefined;
  const onEnd = (found: Findings): void => {
    findings = found;
  };
  const records = (): ReturnType<typeof readExport> => readExport(chunks(), { hash: "check", onEnd });
  await checkRecords(plan, records());
  if (findings?.isInOrder === false) await rejectConflictingDuplicates(plan, records(), "remove one of them");
  return { records: () => readExport(chunks(), { hash: "skip" }), remarks: [] };
}
