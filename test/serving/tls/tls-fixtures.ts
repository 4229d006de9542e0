/** Certificates and TLS settings for tests that do not start a whole server. */
import { createLogger, type Logger } from "../../../src/runtime/logger.js";
import type { TlsConfig } from "../../../src/serving/tls/config.js";
import { openTls } from "../../../src/serving/tls/setup.js";
import type { CertificateOptions, IssuedCertificate, TestCa } from "../../support/certificates.js";

/** A TLS configuration that neither requires nor presents a certificate. */
export const plainTls: TlsConfig = {
  side: "peer",
  identity: undefined,
  callerIdentity: undefined,
  requireCertificate: false,
  trustedCaFile: undefined,
  crlFile: undefined,
  nameRule: { kind: "any" },
  skipAddressCheck: false,
  protocol: { minVersion: "TLSv1.2", maxVersion: "TLSv1.3", ciphers: [] },
};

/** Returns a mutual-TLS configuration that trusts the CA `trusts` and presents a certificate issued by `signedBy`. */
export async function mutualTls(options: {
  readonly signedBy: TestCa;
  readonly trusts?: TestCa;
  readonly certificate?: CertificateOptions;
  readonly change?: Partial<TlsConfig>;
}): Promise<TlsConfig> {
  const { signedBy, trusts = signedBy, certificate, change } = options;
  const identity = { kind: "files" as const, ...(await signedBy.issue(certificate)) };
  return { ...plainTls, identity, requireCertificate: true, trustedCaFile: trusts.caFile, ...change };
}

export function identityFromFiles({ certFile, keyFile }: IssuedCertificate): TlsConfig["identity"] {
  return { kind: "files", certFile, keyFile };
}

/** Loads a TLS configuration into the form that the peer transport takes. */
export function openTestTls(config: TlsConfig, logger: Logger = logTo([])) {
  return openTls(config, { directory: "", hosts: [], logger });
}

/** A logger that writes JSON lines into an array. */
export function logTo(lines: string[]): Logger {
  const write = (line: string): void => void lines.push(line);
  return createLogger({ level: "debug", format: "json", write, now: () => new Date() });
}
