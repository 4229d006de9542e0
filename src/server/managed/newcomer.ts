/** A member without data: waits until a cluster admits it. It never bootstraps, however long that takes. */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { InputError } from "../../base/go/go-formats.js";
import { isSystemError, systemErrorMessage } from "../../base/go/system-errors.js";
import { decodeText } from "../../base/text/text-encoding.js";
import { memberVersion } from "../../base/versions.js";
import { createKey, publicKeyOf } from "../../certificates/issue.js";
import type { Logger } from "../../runtime/logger.js";
import type { ServerConfig } from "../config/config.js";
import { BootstrapRefused, hasData } from "../member/bootstrap.js";
import { memberDirectory } from "../member/member.js";
import type { JoinConfig, TokenSource } from "./config.js";
import { memberIdOf } from "./files.js";
import type { Admitted } from "./join-protocol.js";
import { type RequestOptions, type RequestOutcome, requestJoin } from "./join-request.js";
import { type JoinToken, parseToken, tokenVariable } from "./join-token.js";
import { ProbeListeners } from "./probe-listeners.js";

export interface NewcomerOptions {
  readonly config: ServerConfig;
  readonly join: JoinConfig;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/** The cluster's response, and the private key of the member id that it admitted. */
export interface Admission extends Admitted {
  readonly key: string;
}

const retryMs = 200;
const slowRetryMs = 1000;
/** Interval at which an unchanged reason for waiting is logged again. */
const reminderMs = 60_000;

/**
 * Resolves with the cluster's response, or with undefined if `litecd init` has filled the data directory in the meantime. Rejects with
 * BootstrapRefused, the system error for a port in use, or the signal's reason.
 */
export async function awaitAdmission(given: NewcomerOptions): Promise<Admission | undefined> {
  const { config, signal } = given;
  const ended = new AbortController();
  const options = { ...given, signal: AbortSignal.any([signal, ended.signal]) };
  const nonce = randomBytes(16).toString("hex");
  await using listeners = new ProbeListeners(nonce);
  // A port that is in use must fail the start before the cluster replaces a member.
  await listeners.open(config);
  try {
    return await Promise.race([askMembers(options, nonce), awaitData(options)]);
  } catch (error) {
    throw signal.aborted ? signal.reason : error;
  } finally {
    ended.abort();
  }
}

async function awaitData({ config, signal }: NewcomerOptions): Promise<undefined> {
  while (!hasData(memberDirectory(config))) await sleep(retryMs, undefined, { signal });
  return undefined;
}

/** Asks all members at the same time, so that one that is down causes no delay. */
async function askMembers(options: NewcomerOptions, nonce: string): Promise<Admission> {
  const { config, join, logger, signal } = options;
  const { id: tokenId, secret, caDigest } = await awaitToken(options);
  const [peerUrl = ""] = config.initialAdvertisePeerUrls;
  const fields = { tokenId, secret, name: config.name, peerUrl, memberVersion, nonce };
  // Never reuse a key from the directory. A member that has lost its Raft log has forgotten its votes, and needs a new id.
  let currentKey = createKey();
  if (join.peerUrls.length > 0)
    logger.info("asking to join the cluster", { "peer-urls": join.peerUrls, "token-id": tokenId });
  else
    logger.warn(
      "waiting to join: this member has no data and no other address to ask; a new cluster starts with litecd init",
    );
  const withOtherCa = new Set<string>();
  const keepAsking = async (url: string): Promise<Admission> => {
    const report = waitLog(logger, url);
    for (let attempt = 1; ; attempt++) {
      const key = currentKey;
      const request = { ...fields, memberId: memberIdOf(publicKeyOf(key)).toString(16) };
      const outcome = await askLeader(url, { request, caDigest, signal });
      signal.throwIfAborted();
      if (outcome.kind === "admitted") return { ...outcome, key };
      if (outcome.kind === "lapsed" && key === currentKey) currentKey = createKey();
      if (outcome.kind === "refused")
        throw new BootstrapRefused(`${url} refused to add this member: ${outcome.reason}`);
      if (outcome.kind === "otherCa") withOtherCa.add(url);
      else withOtherCa.delete(url);
      if (withOtherCa.size === join.peerUrls.length) throw new BootstrapRefused(`cannot join ${url}: ${otherCa}`);
      report(describeWait(outcome));
      await sleep(outcome.kind === "wait" || attempt <= 10 ? retryMs : slowRetryMs, undefined, { signal });
    }
  };
  return Promise.race(join.peerUrls.map(keepAsking));
}

const otherCa =
  "the server's CA is not the one in the join token, so the token was not sent; " +
  "check the address, or create a new token if the cluster's CAs were rotated";

async function askLeader(url: string, options: RequestOptions): Promise<RequestOutcome> {
  const outcome = await requestJoin(url, options);
  if (outcome.kind !== "redirect") return outcome;
  const fromLeader = await requestJoin(outcome.peerUrl, options);
  if (fromLeader.kind !== "unreachable" && fromLeader.kind !== "otherCa") return fromLeader;
  return { kind: "unreachable", reason: `the leader at ${outcome.peerUrl}: ${describeWait(fromLeader)}` };
}

function describeWait(outcome: Exclude<RequestOutcome, Admitted>): string {
  if (outcome.kind === "redirect") return "the leader is changing";
  if (outcome.kind === "lapsed") return "an earlier admission has lapsed";
  return outcome.kind === "otherCa" ? otherCa : outcome.reason;
}

/** Returns a function that logs why the member is waiting, if the reason is new or was last logged a while ago. */
function waitLog(logger: Logger, source: string): (reason: string) => void {
  let last = { reason: "", atMs: 0 };
  return (reason) => {
    if (reason === last.reason && performance.now() - last.atMs < reminderMs) return;
    last = { reason, atMs: performance.now() };
    logger.warn("waiting to join", { source, reason });
  };
}

async function awaitToken({ join: { token: source }, logger, signal }: NewcomerOptions): Promise<JoinToken> {
  const report = waitLog(logger, "--token-file");
  for (;;) {
    const token = readToken(source);
    if (typeof token !== "string") return token;
    if (source.kind !== "file" || !source.waits) throw new BootstrapRefused(token);
    report(token);
    await sleep(retryMs, undefined, { signal });
  }
}

/** Returns the token, or the reason why there is none. The reason never quotes the token. */
export function readToken(source: TokenSource): JoinToken | string {
  const problem = "does not contain a join token; use the join-token file of litecd init, or 'litectl token create'";
  if (source.kind === "variable") return parseToken(source.text) ?? `${tokenVariable} ${problem}`;
  try {
    return parseToken(decodeText(readFileSync(source.path))) ?? `${source.path} ${problem}`;
  } catch (error) {
    if (error instanceof InputError) return `${source.path} ${problem}`;
    if (!isSystemError(error)) throw error;
    return `cannot read the join token from ${source.path}: ${systemErrorMessage(error)}`;
  }
}
