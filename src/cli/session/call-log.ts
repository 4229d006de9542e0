/** The `--debug` log: prints connections, logins and calls to stderr as they happen. */

import { errorText } from "../../admin/error-text.js";
import { formatDuration } from "../../base/go/go-formats.js";
import { observe } from "../../client/index.js";
import { writeLog } from "../terminal/streams.js";

/** Starts logging, and stops when the returned object is disposed. Never logs keys, values, passwords or tokens. */
export function logCalls(): Disposable {
  const observers = [
    observe("litecd:connection", ({ type, endpoint, durationMs, cause }) => {
      log(type === "failed" ? "could not connect" : type, { endpoint, durationMs, error: cause });
    }),
    observe("litecd:call:attempt", ({ call, ...fields }) => log(call.path, fields)),
  ];
  return {
    [Symbol.dispose]: () => {
      for (const observer of observers) observer[Symbol.dispose]();
    },
  };
}

interface LogFields {
  readonly endpoint: string;
  readonly durationMs?: number | undefined;
  readonly error?: unknown;
}

function log(message: string, { endpoint, durationMs, error }: LogFields): void {
  void writeLog("info", message, {
    endpoint,
    ...(durationMs === undefined ? {} : { took: formatDuration(toRoundedNs(durationMs)) }),
    ...(error === undefined ? {} : { error: errorText(error) }),
  });
}

/** Rounds to whole microseconds and returns nanoseconds, the unit of Go durations. */
function toRoundedNs(ms: number): bigint {
  return BigInt(Math.round(ms * 1_000)) * 1_000n;
}
