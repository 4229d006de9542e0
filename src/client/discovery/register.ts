/** Registers service addresses and lists a service's endpoints. */
import { optionNames } from "../../base/option-names.js";
import { validated } from "../codecs.js";
import { type Kv, keepRegistered, type Lease, type Registration, type StandardSchema } from "../index.js";

/** Options of `register`. */
export interface RegisterOptions<M = unknown> {
  /** The lease TTL in seconds. If the service crashes, its registration is removed after this time. Defaults to 10. */
  readonly ttl?: number | undefined;
  /** Any JSON-serializable value, passed to clients that look up the service. */
  readonly metadata?: NoInfer<M> | undefined;
  /** Validates the metadata before it is written, and gives it its type. */
  readonly schema?: StandardSchema<unknown, M> | undefined;
  /** Aborting this signal ends the registration, as disposing the registration does. */
  readonly signal?: AbortSignal | undefined;
  /** The timeout in milliseconds for the initial registration and for each later call. Defaults to the client's timeout. */
  readonly timeoutMs?: number | undefined;
}

/** An active service registration. Disposing it deregisters the service immediately. */
export interface ServiceRegistration<M = unknown> extends AsyncDisposable {
  /** The key of the registration. */
  readonly key: string;
  /** The key's current lease. Undefined if the lease was lost and the service has not been registered again yet. */
  readonly lease: Lease | undefined;
  /**
   * Aborts when the registration ends: it was closed, its client was closed, or the server rejected the write. The abort reason holds the
   * cause.
   */
  readonly signal: AbortSignal;
  /** Deregisters the service, like disposing the registration. */
  close(): Promise<void>;
  /** Replaces the metadata. */
  update(metadata: M): Promise<void>;
}

const known = optionNames<RegisterOptions>()("register()", ["ttl", "metadata", "schema", "signal", "timeoutMs"]);

/**
 * Registers a service address under a lease that is kept alive. If the lease is lost, the address is registered again. Resolves once the
 * service can be discovered, and rejects if the initial registration fails.
 */
export async function register<M = unknown>(
  client: Kv<unknown>,
  service: string,
  addr: string,
  options: RegisterOptions<M> = {},
): Promise<ServiceRegistration<M>> {
  // An invalid address would be stored without error, but discovery would silently skip it.
  if (typeof addr !== "string" || addr === "") {
    const given =
      addr === "" ? "an empty string" : addr === undefined ? "undefined (is a variable unset?)" : typeof addr;
    throw new TypeError(`the service address must be a string such as "10.0.0.7:8080", not ${given}`);
  }
  known.check(options);
  const { metadata, schema, ...registrationOptions } = options;
  const key = endpointKey(service, addr);
  const encode = (given: unknown): string => {
    const value = endpointValue(addr, given);
    checkMetadata(parseEndpoint(value)?.metadata, schema);
    return value;
  };
  const registration = await keepRegistered(client, key, encode(metadata), registrationOptions);
  return new Registered({ key, encode, registration });
}

/** Returns the schema's output. Throws a TypeError if the metadata does not match. */
export function checkMetadata<M>(metadata: unknown, schema: StandardSchema<M> | undefined): M {
  return schema === undefined ? (metadata as M) : validated(schema, metadata);
}

class Registered implements ServiceRegistration {
  readonly key: string;
  private readonly encode: (metadata: unknown) => string;
  private readonly registration: Registration;

  constructor(parts: {
    readonly key: string;
    readonly encode: Registered["encode"];
    readonly registration: Registration;
  }) {
    this.key = parts.key;
    this.encode = parts.encode;
    this.registration = parts.registration;
  }

  get lease(): Lease | undefined {
    return this.registration.lease;
  }

  get signal(): AbortSignal {
    return this.registration.signal;
  }

  async update(metadata: unknown): Promise<void> {
    await this.registration.update(this.encode(metadata));
  }

  close(): Promise<void> {
    return this.registration.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** Returns the prefix of all keys of a service. */
export function servicePrefix(service: string): string {
  return `${service}/`;
}

/** Returns `service/address`. The key and value formats match `naming/endpoints` in etcd's Go client. */
function endpointKey(service: string, addr: string): string {
  return servicePrefix(service) + addr;
}

/** Returns the JSON value to store for an endpoint. `Op` 0 means "add", the only operation that is ever stored. */
function endpointValue(addr: string, metadata: unknown): string {
  return JSON.stringify({ Op: 0, Addr: addr, Metadata: metadata ?? null });
}

/** Returns undefined if the value is not an endpoint, since other applications may store keys under the same prefix. */
export function parseEndpoint(value: string): { readonly addr: string; readonly metadata: unknown } | undefined {
  const record = parseRecord(value);
  const { Addr: addr, Metadata: metadata } = record;
  return typeof addr === "string" && addr !== "" ? { addr, metadata: metadata ?? undefined } : undefined;
}

function parseRecord(value: string): Readonly<Record<string, unknown>> {
  try {
    const parsed: unknown = JSON.parse(value);
    return typeof parsed === "object" && parsed !== null ? { ...parsed } : {};
  } catch {
    // Invalid JSON is not an endpoint.
    return {};
  }
}

/** One address of a service. */
export interface ServiceEndpoint<M = unknown> {
  /** The key of the registration. */
  readonly key: string;
  /** The registered address: `host:port`, or any other format that the service's clients understand. */
  readonly addr: string;
  /** The registered metadata, or undefined if there is none. */
  readonly metadata: M;
}

/**
 * Yields the full list of a service's endpoints, sorted by key. The current list comes first, followed by a new list whenever an endpoint
 * is added, removed or changed. The iteration survives outages and compactions, and ends when the client closes. Rejects with code
 * "Aborted" if the signal aborts, or with the server's error if the server rejects the request.
 */
export async function* endpoints(
  client: Pick<Kv, "follow">,
  service: string,
  options: {
    /** Aborts the iteration, which rejects with code "Aborted". */
    readonly signal?: AbortSignal | undefined;
  } = {},
): AsyncGenerator<readonly ServiceEndpoint[], void, undefined> {
  const found = new Map<string, ServiceEndpoint>();
  for await (const step of client.follow({ prefix: servicePrefix(service) }, options)) {
    switch (step.kind) {
      case "snapshot":
        found.clear();
        for (const { key, value } of step.kvs.values()) setEndpoint(found, key, value);
        break;
      case "delta":
        if (step.events.length === 0) continue;
        for (const event of step.events) {
          if (event.type === "put") setEndpoint(found, event.kv.key, event.kv.value);
          else found.delete(event.key);
        }
        break;
    }
    yield [...found.values()].toSorted((a, b) => (a.key < b.key ? -1 : 1));
  }
}

function setEndpoint(found: Map<string, ServiceEndpoint>, key: string, value: string): void {
  const endpoint = parseEndpoint(value);
  if (endpoint === undefined) found.delete(key);
  else found.set(key, { key, ...endpoint });
}
