/** SRV lookup that applies the system's search domains to short names, as Go's resolver does. */
import type { SrvRecord } from "node:dns";
import { readFile } from "node:fs/promises";
import { hostname } from "node:os";
import { nodeDns } from "../lazy-builtins.js";

/**
 * Looks up the name as given and with each search domain appended, and returns the first records found. If every lookup fails, rejects with
 * Node's error for the name as given.
 */
export async function srvRecords(name: string): Promise<readonly SrvRecord[]> {
  const failures = new Map<string, unknown>();
  for (const candidate of candidateNames(name, await resolverConfig())) {
    try {
      return await nodeDns().resolveSrv(candidate);
    } catch (error) {
      failures.set(candidate, error);
    }
  }
  throw failures.get(name);
}

/** The search settings of /etc/resolv.conf, which Node ignores for record queries. */
interface ResolverConfig {
  /** Appended to names, in this order. */
  readonly searchDomains: readonly string[];
  /** The `ndots` option: a name with at least this many dots is first tried without a search domain. */
  readonly dotsMin: number;
}

/** Reads resolv.conf on every call. If the file is missing, the search domain is the host's own domain, as in Go. */
async function resolverConfig(): Promise<ResolverConfig> {
  const text = await readFile("/etc/resolv.conf", "utf8").catch(() => "");
  return parseResolvConf(text, hostname());
}

/** Parses resolv.conf. The last `search` or `domain` line wins. */
export function parseResolvConf(text: string, host: string): ResolverConfig {
  const [, ...ownDomain] = host.split(".");
  let searchDomains: readonly string[] = ownDomain.length === 0 ? [] : [ownDomain.join(".")];
  let dotsMin = 1;
  for (const line of text.split("\n")) {
    const [word, ...values] = line.trim().split(/\s+/);
    if (word === "search") searchDomains = values;
    else if (word === "domain") searchDomains = values.slice(0, 1);
    const dots = word === "options" ? values.findLast((option) => /^ndots:\d+$/.test(option)) : undefined;
    if (dots !== undefined) dotsMin = Math.min(15, Number(dots.slice("ndots:".length)));
  }
  const domains = searchDomains.map((domain) => domain.replace(/\.$/, "")).filter((domain) => domain !== "");
  return { searchDomains: domains, dotsMin };
}

/** Returns the fully qualified names to query, in order. A name that ends with a dot is already fully qualified. */
export function candidateNames(name: string, { searchDomains, dotsMin }: ResolverConfig): readonly string[] {
  if (name.endsWith(".")) return [name];
  const longer = searchDomains.map((domain) => `${name}.${domain}`);
  return name.split(".").length - 1 >= dotsMin ? [name, ...longer] : [...longer, name];
}
