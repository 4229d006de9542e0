/** Issues and revokes the client certificates of a cluster that was created with `litecd init`. */
import { X509Certificate } from "node:crypto";
import { join } from "node:path";
import { errorCode, errorMessage } from "../../base/error-values.js";
import { utf8Path } from "../../base/files/file-names.js";
import { isSystemError, openFailure } from "../../base/go/system-errors.js";
import { type Bundle, formatBundle, parseCertificates } from "../../certificates/bundle.js";
import {
  accountsFilePath,
  caFilePath,
  currentCa,
  findAccountId,
  readAccounts,
  readCaFile,
} from "../../certificates/ca-file.js";
import { createClientPair, createKey, type KeyPair, publicKeyOf, validFor } from "../../certificates/issue.js";
import type { CallOptions, RawClient } from "../../client/index.js";
import { OperationError } from "../operation-error.js";
import { bundleIn, certificateFacts, certificatesIn, type InputFile, readInputFile } from "./certificate-facts.js";
import { trustCall } from "./trust-calls.js";

export type Credentials = Omit<Bundle, "endpoints">;

export interface IssueRequest {
  /** Empty for a certificate without a common name. */
  readonly user: string;
  readonly ttlSeconds: bigint;
  readonly description: string;
}

/** Creates a key, and has the cluster sign a certificate for it. Throws OperationError if the certificate is not valid yet. */
export async function issueOnline(raw: RawClient, request: IssueRequest, options: CallOptions): Promise<Credentials> {
  const key = createKey();
  const signing = raw.trust.certificateIssue({ ...request, publicKey: publicKeyOf(key) }, options);
  const { ca, certificate } = await trustCall(signing);
  const { validFrom } = new X509Certificate(certificate);
  // Otherwise a renewal would replace a working certificate with one that the other members reject.
  if (Date.parse(validFrom) > Date.now()) {
    const problem = `the new certificate was discarded, because it is not valid before ${validFrom}`;
    throw new OperationError(
      "failed",
      `${problem}: correct the clock of the member that signed it, or of this machine`,
    );
  }
  return { ca, cert: certificate, key };
}

/** Creates a key, and signs a certificate for it with the client CA in a member's data directory. Throws OperationError. */
export async function issueOffline(dataDir: string, { user, ttlSeconds }: IssueRequest): Promise<Credentials> {
  const ca = readClientCa(dataDir);
  const validity = validFor(Number(ttlSeconds) * 1000, Date.now());
  return {
    ca: ca.cert,
    ...(await createClientPair(ca, user === "" ? undefined : user, validity, readAccountId(dataDir, user))),
  };
}

/** Returns the account id for a certificate that is signed offline. Throws OperationError. */
export function readAccountId(dataDir: string, user: string): string | undefined {
  const path = accountsFilePath(dataDir);
  try {
    return findAccountId(readAccounts(utf8Path(path)), user);
  } catch (error) {
    throw new OperationError(
      "input",
      `cannot read ${path}, which the member writes when it starts: ${errorMessage(error)}`,
    );
  }
}

function readClientCa(dataDir: string): KeyPair {
  const path = caFilePath(dataDir);
  try {
    return currentCa(readCaFile(utf8Path(path)), "client");
  } catch (error) {
    if (!isSystemError(error)) throw new OperationError("input", errorMessage(error));
    const advice =
      errorCode(error) === "EACCES"
        ? "run this command as the user who owns the data directory"
        : "--data-dir must belong to a member that was started with 'litecd init' or 'litecd join'";
    throw new OperationError("failed", `${openFailure(path, error)}; ${advice}`);
  }
}

/**
 * Returns the endpoints for a bundle that is issued offline. Only the first member has an admin.json. Every member's certificate is valid
 * for the loopback address.
 */
export function offlineEndpoints(dataDir: string): readonly string[] {
  try {
    return bundleIn(readInputFile(join(dataDir, "admin.json"))).endpoints;
  } catch {
    return ["https://127.0.0.1:2379"];
  }
}

export function bundleText(credentials: Credentials, endpoints: readonly string[]): string {
  return formatBundle({ endpoints, ...credentials });
}

/** Returns the client certificate in a PEM file or bundle. Throws OperationError if there is none. */
export function clientCertificateIn(file: InputFile): X509Certificate {
  const [certificate] = certificatesIn(file);
  if (!certificate.ca) return certificate;
  throw new OperationError(
    "input",
    `${file.name} is a CA certificate; to replace the CAs, run 'litectl cert rotate-ca'`,
  );
}

/** The caller's --cert and --cacert files. Each is empty if it is not set. */
interface CallerFiles {
  readonly cert: string;
  readonly cacert: string;
}

/**
 * Returns whether revoking the certificate needs `force` because the cluster has no record of it, as after `issueOffline`. Throws
 * OperationError if an unrecorded certificate is not provably from this cluster, or if the caller is using it.
 */
export async function isUnrecorded(
  certificate: X509Certificate,
  { raw, caller }: { readonly raw: RawClient; readonly caller: CallerFiles },
  options: CallOptions,
): Promise<boolean> {
  const { serial } = certificateFacts(certificate);
  const { certificates, clientCa, adoptedCa, rotationStartedSeconds } = await trustCall(
    raw.trust.trustStatus({}, options),
  );
  if (certificates.some((each) => each.serial === serial)) return false;
  const refuse = (reason: string): OperationError => new OperationError("failed", `certificate ${serial} ${reason}`);
  // The status omits the previous CA, but the caller may have verified the member with it.
  const isRotating = rotationStartedSeconds !== 0n;
  const trusted = isRotating && caller.cacert !== "" ? certificatesIn(readInputFile(caller.cacert)) : [];
  if (
    ![...parseCertificates(clientCa + adoptedCa), ...trusted].some(({ publicKey }) => certificate.verify(publicKey))
  ) {
    const advice = isRotating ? "; if it is from the previous CA, pass --force" : "";
    throw refuse(`was not issued by this cluster's current CA${advice}`);
  }
  // `force` also turns off the server's check for the caller's own certificate.
  if (caller.cert !== "" && certificatesIn(readInputFile(caller.cert))[0].raw.equals(certificate.raw))
    throw refuse("is the one that you are using; connect with another certificate, or pass --force");
  return true;
}
