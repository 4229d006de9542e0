/**
 * Implements `--experimental-enable-grpc-logging`, which logs every gRPC call. Messages and metadata are not logged, because they contain
 * values, passwords and tokens.
 */
import { Code, WireError } from "../../proto/status.js";
import type { Logger } from "../runtime/logger.js";
import type { CallContext } from "../serving/grpc/handler-types.js";
import type { Method } from "../serving/grpc/types.js";

type Handler<Input, Output> = (input: Input, context: CallContext) => Output;

const codeNames = new Map<number, string>(Object.entries(Code).map(([name, code]) => [code, name]));

/** Wraps the methods to log the end of every call and the start of every stream. */
export function withCallLog(methods: ReadonlyMap<string, Method>, logger: Logger): ReadonlyMap<string, Method> {
  return new Map([...methods].map(([path, method]) => [path, withLogging(method, new CallLog(path, logger))]));
}

function withLogging(method: Method, log: CallLog): Method {
  switch (method.kind) {
    case "unary":
      return { ...method, handler: log.unary(method.handler) };
    case "serverStream":
      return { ...method, handler: log.stream(method.handler) };
    case "duplex":
      return { ...method, handler: log.stream(method.handler) };
  }
}

class CallLog {
  private readonly method: string;
  private readonly logger: Logger;

  constructor(method: string, logger: Logger) {
    this.method = method;
    this.logger = logger;
  }

  unary(handler: Handler<unknown, Promise<unknown>>): Handler<unknown, Promise<unknown>> {
    return async (request, context) => {
      const finish = this.begin(context);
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

  stream<Input>(handler: Handler<Input, AsyncIterable<unknown>>): Handler<Input, AsyncIterable<unknown>> {
    const begin = (context: CallContext): ((error: unknown) => void) => {
      this.logger.info("started call", { method: this.method, remote: context.remote });
      return this.begin(context);
    };
    return async function* (input, context) {
      const finish = begin(context);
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
  private begin(context: CallContext): (error: unknown) => void {
    const startedMs = performance.now();
    return (error) => {
      const failure: unknown = context.isAborted === true ? context.signal.reason : error;
      const code = failure === undefined ? Code.OK : failure instanceof WireError ? failure.code : Code.UNKNOWN;
      this.logger.info("finished call", {
        method: this.method,
        remote: context.remote,
        code: codeNames.get(code),
        "duration-ms": Number((performance.now() - startedMs).toFixed(3)),
        ...(failure instanceof Error ? { error: failure.message } : {}),
      });
    };
  }
}
