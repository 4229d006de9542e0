/** DNS lookups of SRV records and host addresses, with the error messages of Go's resolver. */
import type { LookupAddress } from "node:dns";
import { isIP } from "node:net";
import { errorCode } from "../error-values.js";
import { nodeDns } from "../lazy-builtins.js";
import { srvRecords } from "./srv-records.js";

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** A DNS resolver. */
export interface NameService {
  /** Returns the targets of a service such as `_etcd-server._tcp.example.com`, most preferred first. Rejects with {@link LookupFailed}. */
  services(record: string): Promise<readonly HostPort[]>;
  /** Resolves a host name to an IP address. Rejects with {@link LookupFailed}. */
  address(host: string): Promise<string>;
}

export class LookupFailed extends Error {
  override readonly name = "LookupFailed";
}

/** The system resolver. SRV records come from DNS, and addresses from DNS or the hosts file. */
export const systemNameService: NameService = {
  services: async (record) => {
    try {
      const records = (await srvRecords(record)).toSorted((a, b) => a.priority - b.priority || b.weight - a.weight);
      // A target of "." means that the service is not available (RFC 2782).
      return records.filter(({ name }) => name !== "" && name !== ".").map(({ name, port }) => ({ host: name, port }));
    } catch (error) {
      throw new LookupFailed(`lookup ${record}${nameServerSuffix()}: ${goErrorMessage(error)}`, { cause: error });
    }
  },
  address: async (host) => {
    try {
      const found: readonly LookupAddress[] = await nodeDns().lookup(host, { all: true });
      const [first] = found.toSorted((a, b) => a.family - b.family);
      if (first !== undefined) return first.address;
    } catch (error) {
      throw new LookupFailed(`lookup ${host}${nameServerSuffix()}: ${goErrorMessage(error)}`, { cause: error });
    }
    throw new LookupFailed(`lookup ${host}: no such host`);
  },
};

function nameServerSuffix(): string {
  const [first] = nodeDns().getServers();
  if (first === undefined) return "";
  switch (isIP(first)) {
    case 4:
      return ` on ${first}:53`;
    case 6:
      return ` on [${first}]:53`;
  }
  return ` on ${first}`; // already includes a port
}

const goResolverMessages: Readonly<Record<string, string>> = {
  EAI_AGAIN: "server misbehaving",
  ECONNREFUSED: "connection refused",
  EREFUSED: "server misbehaving",
  ESERVFAIL: "server misbehaving",
  ETIMEOUT: "i/o timeout",
};

function goErrorMessage(error: unknown): string {
  const code = errorCode(error);
  return goResolverMessages[code] ?? "no such host";
}
