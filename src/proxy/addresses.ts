/** Parses a proxy's listen address, and resolves the member endpoints from flags or DNS SRV records. */
import { readFileSync } from "node:fs";
import { checkServerIdentity, connect } from "node:tls";
import { goQuote } from "../base/go/go-formats.js";
import { isSystemError, openFailure, systemErrorMessage } from "../base/go/system-errors.js";
import type { HostPort } from "../base/net/dns-lookup.js";
import { srvRecords } from "../base/net/srv-records.js";
import {
  discover,
  parseEndpoint,
  type SrvRecord,
  splitEndpoints,
  withoutSecrets,
} from "../client/transport/endpoint-urls.js";
import type { Logger } from "../runtime/logger.js";
import { type CommonValues, StartRefused } from "./flags.js";

/** Parses `host:port`, where the host may be empty. Returns undefined for any other text. */
export function parseAddress(text: string): HostPort | undefined {
  const [, bracketed, plain, port] = /^(?:\[([^\]]+)\]|([^:/[\]]*)):(\d{1,5})$/.exec(text) ?? [];
  return port === undefined || Number(port) > 65_535
    ? undefined
    : { host: bracketed ?? plain ?? "", port: Number(port) };
}

export function addressText({ host, port }: HostPort): string {
  return `${host.includes(":") ? `[${host}]` : host}:${port}`;
}

/** Converts a system error from `listen` to Go's wording. Returns other errors unchanged. */
export function listenFailure(address: string, error: unknown): unknown {
  if (!isSystemError(error)) return error;
  const texts: Readonly<Record<string, string>> = {
    EADDRINUSE: "bind: address already in use",
    EADDRNOTAVAIL: "bind: cannot assign requested address",
    EACCES: "bind: permission denied",
  };
  return new StartRefused(`listen tcp ${address}: ${texts[error.code ?? ""] ?? systemErrorMessage(error)}`, {
    cause: error,
  });
}

/** A member endpoint, with its SRV priority and weight. */
export interface Target {
  readonly endpoint: string;
  /** Lower values are preferred. */
  readonly priority: number;
  readonly weight: number;
}

/** Returns the endpoints from SRV records if a domain is given, and from --endpoints otherwise. Throws StartRefused if there are none. */
export async function resolveTargets(values: CommonValues, logger: Logger): Promise<readonly Target[]> {
  const { "discovery-srv": domain, "discovery-srv-name": service } = values;
  if (domain === "") {
    // Strip credentials from URLs, because endpoints appear in the log, in errors and in HTTP responses.
    const given = splitEndpoints(values.endpoints);
    refuseSplitPasswords(values.endpoints);
    if (given.length === 0) throw new StartRefused("no endpoints found: specify the members with --endpoints");
    return given.map((endpoint) => ({ endpoint: validateEndpoint(endpoint), priority: 0, weight: 0 }));
  }
  if (withoutSecrets(domain) !== domain)
    throw new StartRefused("invalid --discovery-srv: expected a domain, not a URL");
  const records: SrvRecord[] = [];
  const resolveSrv = async (name: string): Promise<readonly SrvRecord[]> => {
    const found = await srvRecords(name);
    records.push(...found);
    return found;
  };
  const accept = values["insecure-discovery"] ? "all" : "tls";
  const endpoints = await discover(domain, { service, accept, resolveSrv }).catch((cause: Error) => {
    const hint = accept === "tls" ? "; add --insecure-discovery to allow non-TLS endpoints" : "";
    throw new StartRefused(`${cause.message}${hint}`, { cause });
  });
  logger.info("discovered cluster from SRV", { "srv-server": domain, endpoints });
  return endpoints.map((endpoint) => {
    const record = records.find(({ name, port }) => endpoint.endsWith(`//${name.replace(/\.$/, "")}:${port}`));
    return { endpoint, priority: record?.priority ?? 0, weight: record?.weight ?? 0 };
  });
}

/**
 * Rejects endpoints whose password contains a comma. `--endpoints` is split at commas, so parts of such a password would be logged as
 * endpoints.
 */
function refuseSplitPasswords(endpoints: readonly string[]): void {
  const parts = endpoints.join(",").split(",");
  const before = splitEndpoints(parts.slice(0, parts.findLastIndex((part) => part.includes("@")) + 1)).slice(0, -1);
  const hasBareUser = parts.slice(1).some((part) => part.includes("@") && !/^\s*(https?:\/\/|unixs?:)/i.test(part));
  const complete = hasBareUser
    ? /^unixs?:|^(https?:\/\/)?(\[[^\]]*\]|[^:/]*):\d+\/?$/i
    : /^unixs?:|^(https?:\/\/)?(\[[^\]]*\]|[^:/]*)(:\d+)?(\/|$)/i;
  if (before.every((endpoint) => complete.test(endpoint))) return;
  throw new StartRefused(
    "invalid --endpoints: an endpoint is not host:port, or a password contains a comma. " +
      "Remove any user name and password from the endpoints; the proxy ignores them",
  );
}

function validateEndpoint(endpoint: string): string {
  try {
    parseEndpoint(endpoint, false);
    return endpoint;
  } catch (cause) {
    throw new StartRefused(`error parsing endpoint ${goQuote(endpoint)}: expected host:port or a URL`, { cause });
  }
}

export function readNamedFile(file: string): Buffer {
  try {
    return readFileSync(file);
  } catch (cause) {
    throw new StartRefused(openFailure(file, cause), { cause });
  }
}

const handshakeMsMax = 5_000;

/**
 * Verifies that a member's certificate is valid for the discovery domain, since DNS is not authenticated. Resolves with an error message,
 * or with undefined on success.
 */
export function verifyMemberCertificate(
  { host, port }: HostPort,
  domain: string,
  ca: Buffer | undefined,
): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connect({
      host,
      port,
      servername: domain,
      ...(ca === undefined ? {} : { ca }),
      checkServerIdentity: (_, certificate) => checkServerIdentity(domain, certificate),
    });
    const settle = (problem?: string): void => {
      socket.destroy();
      resolve(problem);
    };
    socket.setTimeout(handshakeMsMax, () => settle("timed out"));
    socket.on("error", ({ message }: Error) => settle(message));
    socket.once("secureConnect", () => settle());
  });
}
