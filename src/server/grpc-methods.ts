/** The table of all gRPC methods that the server offers, keyed by path. */
import type { Method } from "../serving/grpc/types.js";
import { serviceMethods } from "./api/service-methods.js";
import type { Services } from "./api/types.js";

/** Binds each method to the handler of the same name, or to the handler's `…Encoded` variant if there is one. */
export function methodTable(services: Services): ReadonlyMap<string, Method> {
  const table = new Map<string, Method>();
  for (const [service, methods] of Object.entries(serviceMethods)) {
    const handlers: object = services[service as keyof Services];
    for (const [name, method] of Object.entries(methods)) {
      const { path, requestType: request, responseType: response, requestStream, responseStream } = method;
      const kind = requestStream ? "duplex" : responseStream ? "serverStream" : "unary";
      const handler: unknown = Reflect.get(handlers, `${name}Encoded`) ?? Reflect.get(handlers, name);
      // The cast is safe because `Services` derives the handlers' types from the same definitions.
      table.set(path, { kind, path, request, response, handler } as Method);
    }
  }
  return table;
}
