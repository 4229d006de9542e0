/**
 * Implements `--experimental-enable-grpc-logging`, which logs every gRPC call. Messages and metadata are not logged, because they contain
 * values, passwords and tokens.
 */
import { Code, WireError } from "../../proto/status.js";
import type { Logger } from "../runtime/logger.js";
import type { CallContext, Unary } from "../serving/grpc/handler-types.js";
import type { Method } from "../serving/grpc/types.js";

type StreamHandler<Input> = (input: Input, context: CallContext) => AsyncIterable<unknown>;

const codeNames = new Map<number, string>(Object.entries(Code).map(([name, code]) => [code, name]));

/** Wraps the methods to log the end of every call and the start of every stream. */
export function withCallLog(methods: ReadonlyMap<string, Method>, logger: Logger): ReadonlyMap<string, Method> {
  return new Map([...methods].map(([path, method]) => [path, withLogging(method, logger)]));
}

function withLogging(method: Method, logger: Logger): Method {
  switch (method.kind) {
    case "unary":
      return { ...method, handler: logUnary(method.handler, method.path, logger) };
    case "serverStream":
      return { ...method, handler: logStream(method.handler, method.path, logger) };
    case "duplex":
      return { ...method, handler: logStream(method.handler, method.path, logger) };
  }
}

function logUnary(handler: Unary<unknown, unknown>, method: string, logger: Logger): Unary<unknown, unknown> {
  return async (request, context) => {
    const finish = begin(context, method, logger);
    try {
      const response = await handler(request, context);
      finish(undefined);
      return response;
    } catch (error) {
      finish(error);
      throw error;
    }
  };
}

function logStream<Input>(handler: StreamHandler<Input>, method: string, logger: Logger): StreamHandler<Input> {
  return async function* (input, context) {
    logger.info("started call", { method, remote: context.remote });
    const finish = begin(context, method, logger);
    let failure: unknown;
    try {
      yield* handler(input, context);
    } catch (error) {
      failure = error;
      throw error;
    } finally {
      finish(failure);
    }
  };
}

/** Returns the function that logs the end of the call. */
function begin(context: CallContext, method: string, logger: Logger): (error: unknown) => void {
  const startedMs = performance.now();
  return (error) => {
    const failure: unknown = context.isAborted === true ? context.signal.reason : error;
    const code = failure === undefined ? Code.OK : failure instanceof WireError ? failure.code : Code.UNKNOWN;
    logger.info("finished call", {
      method,
      remote: context.remote,
      code: codeNames.get(code),
      "duration-ms": Number((performance.now() - startedMs).toFixed(3)),
      ...(failure instanceof Error ? { error: failure.message } : {}),
    });
  };
}
