/** The Trust service of a managed member: join tokens, client certificates and CA rotation. Only root may call it. */
import { createPublicKey, type KeyObject, type X509Certificate } from "node:crypto";
import type * as trust from "../../../proto/gen/litecd/trust.js";
import { Code, status, WireError } from "../../../proto/status.js";
import { currentCa, findAccountId } from "../../certificates/ca-file.js";
import { clientValidityMs, issueCertificate, validFor } from "../../certificates/issue.js";
import { truncateForLog } from "../../runtime/client-logging.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { Requester } from "../api/auth/audit-log.js";
import { flushBackup } from "../api/backup.js";
import type { GuardedDependencies } from "../api/dependencies.js";
import { headerNow, type TrustHandlers } from "../api/types.js";
import type { Caller } from "../state/auth/auth-types.js";
import { type CaRotation, precondition } from "./ca-rotation.js";
import { isDeletedUser, issuedBy } from "./client-check.js";
import { describeObstacles } from "./finish-check.js";
import { createToken, formatToken } from "./join-token.js";
import type { MemberCertificates } from "./member-certificates.js";
import type { OpenConnections } from "./open-connections.js";
import {
  adoptedUsers,
  type CertificateRecord,
  caId,
  certificateRecord,
  expirySeconds,
  fingerprintOf,
  hasExpired,
  jsonBytes,
  normalizeSerial,
  type TokenRecord,
  type TrustDocument,
  tokenRecord,
  withoutExpired,
} from "./trust-document.js";
import type { TrustStore } from "./trust-store.js";

export interface TrustParts extends GuardedDependencies {
  readonly store: TrustStore;
  readonly rotation: CaRotation;
  readonly certificates: MemberCertificates;
  readonly clients: OpenConnections;
}

export function createTrustService(parts: TrustParts): TrustHandlers {
  const asRoot =
    <Request, Response>(handle: (parts: TrustParts, request: Request, call: Requester) => Promise<Response>) =>
    async (request: Request, context: CallContext) => {
      const caller = await requireRoot(parts, context);
      return { ...(await handle(parts, request, { caller, context })), header: headerNow(parts.replica) };
    };
  return {
    tokenCreate: asRoot(tokenCreate),
    tokenRevoke: asRoot(tokenRevoke),
    certificateIssue: asRoot(certificateIssue),
    certificateRevoke: asRoot(certificateRevoke),
    rotateCa: asRoot(rotateCa),
    trustStatus: asRoot(trustStatus),
  };
}

/** While authentication is disabled, every client counts as an administrator elsewhere. Here it needs root's certificate. */
async function requireRoot({ store, guard }: TrustParts, context: CallContext): Promise<Caller> {
  // This read also brings the users and roles up to date.
  await store.latest(context);
  const caller = await guard.admin(context);
  if (caller.kind !== "user" && context.certificateName !== "root") throw new WireError(status.PermissionDenied);
  return caller;
}

async function tokenCreate(parts: TrustParts, request: trust.TokenCreateRequest, call: Requester) {
  const { store, audit, clock } = parts;
  const { description, ttlMs } = validDetails(request);
  const nowMs = clock.wallMs();
  const peerCa = (await store.latest(call.context)).authorities.current.peer;
  const token = createToken(peerCa);
  const expiresSeconds = ttlMs === 0 ? 0 : Math.ceil((nowMs + ttlMs) / 1000);
  const record = tokenRecord(token, { description, createdSeconds: Math.floor(nowMs / 1000), expiresSeconds });
  await audit.record({ message: "created a join token", fields: { "token-id": token.id } }, call, () =>
    store.change((document) => {
      if (document.authorities.current.peer !== peerCa) throw rotating();
      return withToken(document, record, nowMs);
    }, call.context),
  );
  return { token: formatToken(token), info: wireToken(record) };
}

async function tokenRevoke({ store, audit }: TrustParts, { id }: trust.TokenRevokeRequest, call: Requester) {
  // Do not quote an invalid id, which may be a whole token.
  if (!/^[\da-f]{8}$/.test(id)) throw invalid("a token id has 8 hexadecimal digits; see 'litectl token list'");
  await audit.record({ message: "revoked a join token", fields: { "token-id": id } }, call, () =>
    store.change((document) => {
      const tokens = document.tokens.filter((token) => token.id !== id);
      if (tokens.length === document.tokens.length)
        throw notFound(`join token ${id} not found; see 'litectl token list'`);
      return { ...document, tokens };
    }, call.context),
  );
  return {};
}

async function certificateIssue(parts: TrustParts, request: trust.CertificateIssueRequest, call: Requester) {
  const { replica, store, audit, certificates, clock } = parts;
  const { description, ttlMs } = validDetails(request);
  const { user } = request;
  const publicKey = validPublicKey(request.publicKey);
  if (user !== "" && replica.state.auth().user(user) === undefined) throw new WireError(status.UserNotFound);
  const issue = async (): Promise<Omit<trust.CertificateIssueResponse, "header">> => {
    let [certificate, ca] = ["", ""];
    // Sign as part of the change, because changes run one at a time. Each signature blocks the event loop for several ms, so
    // concurrent signatures would add up and delay heartbeats.
    const changed = await store.change(async (document) => {
      const nowMs = clock.wallMs();
      const issuer = currentCa(certificates.ca, "client");
      if (issuer.cert !== document.authorities.current.client) throw rotating();
      // After a conflict, reuse the certificate unless the CA has changed.
      if (ca !== issuer.cert)
        certificate = await issueCertificate(issuer, {
          ...validFor(ttlMs === 0 ? clientValidityMs : ttlMs, nowMs),
          publicKey,
          commonName: user === "" ? undefined : user,
          accountId: findAccountId(document.accounts, user),
          hosts: [],
          usages: ["client"],
        });
      ca = issuer.cert;
      const record = certificateRecord(certificate, { user, description, issuer: ca });
      return withCertificate(document, record, nowMs);
    }, call.context);
    return { certificate, ca, info: wireCertificate(changed.certificates.at(-1) as CertificateRecord, caId(ca)) };
  };
  const change = { message: "issued a client certificate", fields: { "user-name": truncateForLog(user) } };
  return audit.record(change, call, issue, ({ info }) => ({ serial: info?.serial }));
}

async function certificateRevoke(parts: TrustParts, request: trust.CertificateRevokeRequest, call: Requester) {
  const { store, audit, clients, clock } = parts;
  const serial = normalizeSerial(request.serial);
  if (!/^[\da-f]{1,40}$/.test(serial)) throw invalid("a serial number is hexadecimal; see 'litectl cert list'");
  const own = clients.certificateOf(call.context.remote);
  const isOwn = own !== undefined && normalizeSerial(own.serialNumber) === serial;
  if (!request.force && isOwn)
    throw precondition(`certificate ${serial} is the one that you are using; connect with another one, or use --force`);
  const { certificates, authorities } = await audit.record(
    { message: "revoked a client certificate", fields: { serial } },
    call,
    () =>
      store.change((document) => {
        const known = document.certificates.find((record) => record.serial === serial);
        if (known === undefined && !request.force)
          throw notFound(
            `certificate ${serial} not found; see 'litectl cert list', or use --force if it was issued offline`,
          );
        if (known === undefined) return withCertificate(document, offlineRevocation(serial, document), clock.wallMs());
        const others = document.certificates.filter((record) => record !== known);
        return { ...document, certificates: [...others, { ...known, revoked: true }] };
      }, call.context),
  );
  if (!isOwn) await flushBackup(parts);
  const record = certificates.at(-1) as CertificateRecord;
  return { info: wireCertificate(record, caId(authorities.current.client)) };
}

/** Returns the record that revokes a certificate that was signed offline. The record lasts as long as the current CA. */
function offlineRevocation(serial: string, { authorities: { current } }: TrustDocument): CertificateRecord {
  const details = { user: "", description: "issued offline", revoked: true };
  return { ...details, serial, expiresSeconds: expirySeconds(current.client), ca: caId(current.client) };
}

async function rotateCa(parts: TrustParts, { finish, force }: trust.RotateCaRequest, call: Requester) {
  const { rotation, audit, clients, clock } = parts;
  if (force && !finish) throw invalid("--force requires --finish");
  const own = clients.certificateOf(call.context.remote);
  if (!finish && own !== undefined) assertSurvivesRotation(own, await parts.store.latest(call.context));
  const check = async (document: TrustDocument): Promise<void> => {
    if (own !== undefined && !issuedBy([document.authorities.current.client])(own)) {
      throw precondition(
        "your own certificate is from the previous CA: get a new one with 'litectl cert issue', and finish with that",
      );
    }
    const obstacles = force ? undefined : describeObstacles(document, await rotation.oldClients(), clock.wallMs());
    if (obstacles !== undefined) throw precondition(obstacles);
  };
  const change = { message: finish ? "finished the CA rotation" : "replaced the CAs", fields: {} };
  await audit.record(change, call, () =>
    finish ? rotation.finish(check, call.context) : rotation.start(call.context),
  );
  return {};
}

function assertSurvivesRotation(own: X509Certificate, { authorities, certificates }: TrustDocument): void {
  const ownFingerprint = fingerprintOf(own);
  if (authorities.previous !== undefined || certificates.some(({ fingerprint }) => fingerprint === ownFingerprint))
    return;
  if (issuedBy([authorities.adopted?.cert])(own)) return;
  throw precondition(
    "the cluster has no record of your certificate, so a rotation would end it at once: get one with 'litectl cert issue' first",
  );
}

async function trustStatus(
  { store, clock, replica }: TrustParts,
  _request: trust.TrustStatusRequest,
  { context }: Requester,
) {
  const document = await store.latest(context);
  const { authorities, rotatedSeconds = 0, tokens, certificates } = document;
  const isValid = (record: TokenRecord | CertificateRecord): boolean => !hasExpired(record, clock.wallMs());
  const currentId = caId(authorities.current.client);
  const auth = replica.state.auth();
  const users = new Set(certificates.map(({ user }) => user));
  return {
    tokens: tokens.filter(isValid).map(wireToken),
    certificates: certificates.filter(isValid).map((record) => wireCertificate(record, currentId)),
    expiredCertificates: certificates
      .filter((record) => !isValid(record) && !record.revoked)
      .map((record) => wireCertificate(record, currentId)),
    deletedUsers: [...users].filter((user) => isDeletedUser(auth, user)),
    clientCa: authorities.current.client,
    peerCa: authorities.current.peer,
    rotationStartedSeconds: BigInt(authorities.previous === undefined ? 0 : rotatedSeconds),
    checksConnections: true,
    adoptedCa: authorities.adopted?.cert ?? "",
    adoptedUsers: [...adoptedUsers(document)],
  };
}

function wireToken({ id, description, createdSeconds, expiresSeconds }: TokenRecord): trust.JoinToken {
  return { id, description, createdSeconds: BigInt(createdSeconds), expiresSeconds: BigInt(expiresSeconds) };
}

function wireCertificate(record: CertificateRecord, currentCaId: string): trust.ClientCertificate {
  const { serial, user, description, createdSeconds = 0, expiresSeconds, revoked, ca } = record;
  return {
    serial,
    user,
    description,
    createdSeconds: BigInt(createdSeconds),
    expiresSeconds: BigInt(expiresSeconds),
    revoked,
    previousCa: ca !== currentCaId,
  };
}

export const descriptionLengthMax = 200;
const ttlSecondsMax = 100n * 365n * 24n * 3600n;

function validDetails({ description, ttlSeconds }: { readonly description: string; readonly ttlSeconds: bigint }) {
  if (description.length > descriptionLengthMax)
    throw invalid(`the description exceeds ${descriptionLengthMax} characters`);
  if (ttlSeconds < 0n || ttlSeconds > ttlSecondsMax) throw invalid("the TTL must be between 0 and 100 years");
  return { description, ttlMs: Number(ttlSeconds) * 1000 };
}

function validPublicKey(der: Uint8Array): Uint8Array {
  let key: KeyObject;
  try {
    key = createPublicKey({ key: Buffer.from(der), format: "der", type: "spki" });
  } catch {
    throw invalid("the public key is not a SubjectPublicKeyInfo in DER");
  }
  const { modulusLength = 0, namedCurve = "" } = key.asymmetricKeyDetails ?? {};
  const isSupported =
    key.asymmetricKeyType === "rsa" ? modulusLength >= 2048 : ["prime256v1", "secp384r1"].includes(namedCurve);
  if (!isSupported) throw invalid("the public key must be a P-256 or P-384 key, or an RSA key of at least 2048 bits");
  return key.export({ type: "spki", format: "der" });
}

/**
 * Every change writes the whole document to the Raft log, so its size is limited. Tokens and the certificates of each CA are counted
 * separately, because a CA rotation needs new tokens, and a new certificate for every old one.
 */
export const tokenBytesMax: number = 128 * 1024;
export const certificateBytesMax: number = 768 * 1024;
/** Additional space for root's certificates and for revocations, which an administrator needs when other certificates are refused. */
const reservedBytes = 64 * 1024;

/** Appends a token, and drops the expired records. Throws a WireError if there are too many tokens. */
function withToken(before: TrustDocument, record: TokenRecord, nowMs: number): TrustDocument {
  const document = withoutExpired(before, nowMs);
  const tokens = [...document.tokens, record];
  if (jsonBytes(tokens) > tokenBytesMax) throw exhausted("too many unexpired join tokens: revoke the unused ones");
  return { ...document, tokens };
}

/** Appends a certificate, and drops the expired records. Throws a WireError if its CA has too many certificates. */
function withCertificate(before: TrustDocument, record: CertificateRecord, nowMs: number): TrustDocument {
  const document = withoutExpired(before, nowMs);
  const certificates = [...document.certificates, record];
  const bytesMax = certificateBytesMax + (record.user === "root" || record.revoked ? reservedBytes : 0);
  const counted = certificates.filter((one) => one.ca === record.ca && (one.revoked || !hasExpired(one, nowMs)));
  if (jsonBytes(counted) > bytesMax)
    throw exhausted(
      "too many unexpired certificates, including revoked ones: wait until some expire, or run 'litectl cert rotate-ca'",
    );
  return { ...document, certificates };
}

function exhausted(message: string): WireError {
  return new WireError({ code: Code.RESOURCE_EXHAUSTED, message });
}

function rotating(): WireError {
  return precondition("the CAs are being replaced; try again");
}

function invalid(message: string): WireError {
  return new WireError({ code: Code.INVALID_ARGUMENT, message });
}

function notFound(message: string): WireError {
  return new WireError({ code: Code.NOT_FOUND, message });
}
