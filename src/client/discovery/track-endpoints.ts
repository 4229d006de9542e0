/** The current list of a service's endpoints. */
import { errorMessage } from "../../base/error-values.js";
import { optionNames } from "../../base/option-names.js";
import { type Config, type ConfigOptions, checkSchema, createLiveValue } from "../cache/config.js";
import { EtcdError, type Kv, type StandardSchema } from "../index.js";
import { checkMetadata, parseEndpoint, type ServiceEndpoint, servicePrefix } from "./register.js";

/** Options of `trackEndpoints`. The limits, the timeout and the signal are those of `createCache`. */
export interface TrackOptions<M> extends Omit<ConfigOptions<M>, "prefix" | "schema"> {
  /** Validates each endpoint's metadata, and gives it its type. An endpoint that fails is left out, and reported once to `onError`. */
  readonly schema?: StandardSchema<M> | undefined;
}

const known = optionNames<TrackOptions<unknown>>()("trackEndpoints()", [
  "schema",
  "onError",
  "keysMax",
  "bytesMax",
  "timeoutMs",
  "signal",
]);

/**
 * Resolves with an object whose `value` is the current list of a service's endpoints, sorted by key. During an outage, it keeps the last
 * list. The caller must close the result.
 */
export async function trackEndpoints<M = unknown>(
  client: Kv<unknown>,
  service: string,
  options: TrackOptions<M> = {},
): Promise<Config<readonly ServiceEndpoint<M>[]>> {
  known.check(options);
  const { schema, onError, ...limits } = options;
  if (typeof service !== "string" || service === "")
    throw new TypeError('trackEndpoints() needs the name of a service, such as "services/shop"');
  checkSchema(schema);
  /** By key and mod revision, so that a change validates only its own endpoint. */
  let parsed = new Map<string, readonly ServiceEndpoint<M>[]>();
  const parse = (key: string, value: Uint8Array, report: (error: Error) => void): readonly ServiceEndpoint<M>[] => {
    const endpoint = parseEndpoint(Buffer.from(value).toString());
    try {
      return endpoint === undefined
        ? []
        : [{ key, addr: endpoint.addr, metadata: checkMetadata(endpoint.metadata, schema) }];
    } catch (cause) {
      const message = `the endpoint ${JSON.stringify(key)} is left out: ${errorMessage(cause)}`;
      report(new EtcdError(message, { code: "Decode", grpcStatus: 0, outcome: "not-applied", cause }));
      return [];
    }
  };
  return await createLiveValue(
    client,
    {
      what: "the list of endpoints",
      prefix: servicePrefix(service),
      onError,
      build: ({ kvs }, report) => {
        parsed = new Map(
          kvs.map(({ key, modRevision, value }) => [
            `${modRevision} ${key}`,
            parsed.get(`${modRevision} ${key}`) ?? parse(key, value, report),
          ]),
        );
        return [...parsed.values()].flat();
      },
    },
    limits,
  );
}
