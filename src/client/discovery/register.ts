/** Services that register their addresses, and the list of a service's endpoints. */
import { optionNames } from "../../base/option-names.js";
import { type Kv, keepRegistered, type Lease, type Registration, type WatchEvent } from "../index.js";

/** What `register` takes. */
export interface RegisterOptions {
  /** Seconds after which a service is forgotten that died without a word. 10 if absent. */
  readonly ttl?: number | undefined;
  /** Anything JSON can say, for those who look the service up. */
  readonly metadata?: unknown;
  /** Ends the registration, as disposing does. */
  readonly signal?: AbortSignal | undefined;
  /** Time for the first registration, and for each call after it; the client's default if absent. */
  readonly timeoutMs?: number | undefined;
}

/** Disposing withdraws it at once. */
export interface ServiceRegistration extends AsyncDisposable {
  /** The key that stands for it in the store. */
  readonly key: string;
  /** What holds the key now; undefined from the loss of a lease until the service is registered again. */
  readonly lease: Lease | undefined;
  /** Aborts when the registration has ended: withdrawn, its client closed, or refused, with the reason. */
  readonly signal: AbortSignal;
  /** Withdraws the service, as disposing does. */
  close(): Promise<void>;
  /** Replaces the metadata. */
  update(metadata: unknown): Promise<void>;
}

const known = optionNames<RegisterOptions>()("register()", ["ttl", "metadata", "signal", "timeoutMs"]).forWrite({
  expiry: "for an expiry, pass { ttl } in seconds",
  condition: "a registration always overwrites its key",
});

/**
 * Puts the service under a lease that is kept alive, and again under a new one when that is lost. Resolves when the
 * service can be found; rejects if it could not be written down.
 */
export async function register(
  client: Kv<unknown>,
  service: string,
  addr: string,
  options: RegisterOptions = {},
): Promise<ServiceRegistration> {
  // Others would look for the service in vain, and nobody would know why.
  if (typeof addr !== "string" || addr === "") {
    const given = addr === "" ? "empty text" : addr === undefined ? "undefined: is a variable not set?" : typeof addr;
    throw new TypeError(`the address of a service is text such as "10.0.0.7:8080", and not ${given}`);
  }
  known.checkArguments(options);
  known.check(options, client);
  const { metadata, ...rest } = options;
  const key = endpointKey(service, addr);
  const registration = await keepRegistered(client, key, endpointValue(addr, metadata), rest);
  return new Registered({ key, addr, registration });
}

class Registered implements ServiceRegistration {
  readonly key: string;
  private readonly addr: string;
  private readonly registration: Registration;

  constructor(parts: { readonly key: string; readonly addr: string; readonly registration: Registration }) {
    this.key = parts.key;
    this.addr = parts.addr;
    this.registration = parts.registration;
  }

  get lease(): Lease | undefined {
    return this.registration.lease;
  }

  get signal(): AbortSignal {
    return this.registration.signal;
  }

  update(metadata: unknown): Promise<void> {
    return this.registration.update(endpointValue(this.addr, metadata));
  }

  close(): Promise<void> {
    return this.registration.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** All keys of a service begin with this. */
function servicePrefix(service: string): string {
  return `${service}/`;
}

/** The key of an endpoint, `service/address`, is that of `naming/endpoints` in etcd's Go client, as is its value. */
function endpointKey(service: string, addr: string): string {
  return servicePrefix(service) + addr;
}

/** `Op` 0 is "add", the only one that is ever stored. */
function endpointValue(addr: string, metadata: unknown): string {
  return JSON.stringify({ Op: 0, Addr: addr, Metadata: metadata ?? null });
}

/** Undefined for a value that is no endpoint: other programs may keep keys under the same prefix. */
function parseEndpoint(value: string): { readonly addr: string; readonly metadata: unknown } | undefined {
  const record = parseRecord(value);
  const { Addr: addr, Metadata: metadata } = record;
  return typeof addr === "string" && addr !== "" ? { addr, metadata: metadata ?? undefined } : undefined;
}

function parseRecord(value: string): Readonly<Record<string, unknown>> {
  try {
    const parsed: unknown = JSON.parse(value);
    return typeof parsed === "object" && parsed !== null ? { ...parsed } : {};
  } catch {
    // A value that is no JSON is no endpoint.
    return {};
  }
}

/** One address of a service. */
export interface ServiceEndpoint {
  /** The key that stands for it in the store. */
  readonly key: string;
  /** As it was registered: `host:port`, or what else the service's clients understand. */
  readonly addr: string;
  /** Undefined if there is none. */
  readonly metadata: unknown;
}

/**
 * All endpoints of a service, in the order of their keys: at once, and again whenever one comes, goes or changes. Lasts
 * over outages and compactions; ends with the client. Rejects with code "Aborted" after the signal, and with the
 * server's refusal.
 */
export async function* endpoints(
  client: Pick<Kv, "follow">,
  service: string,
  options: {
    /** Ends the loop, which rejects with code "Aborted". */
    readonly signal?: AbortSignal | undefined;
  } = {},
): AsyncGenerator<readonly ServiceEndpoint[], void, undefined> {
  const found = new Map<string, ServiceEndpoint>();
  for await (const step of client.follow({ prefix: servicePrefix(service) }, options)) {
    switch (step.kind) {
      case "snapshot":
        found.clear();
        for (const { key, value } of step.kvs.values()) enter(found, key, value);
        break;
      case "delta":
        if (step.events.length === 0) continue;
        for (const event of step.events) take(found, event);
        break;
    }
    yield [...found.values()].toSorted((a, b) => (a.key < b.key ? -1 : 1));
  }
}

function take(found: Map<string, ServiceEndpoint>, event: WatchEvent<string>): void {
  switch (event.type) {
    case "put":
      enter(found, event.kv.key, event.kv.value);
      return;
    case "delete":
      found.delete(event.key);
      return;
  }
}

function enter(found: Map<string, ServiceEndpoint>, key: string, value: string): void {
  const endpoint = parseEndpoint(value);
  if (endpoint === undefined) found.delete(key);
  else found.set(key, { key, ...endpoint });
}
