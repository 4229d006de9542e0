/** A member's client tables on a manual clock, with calls that the test makes without a network. */
import { ClientLoadRequest } from "../../../proto/gen/litecd/clients.js";
import { Code } from "../../../proto/status.js";
import { createLogger } from "../../../src/runtime/logger.js";
import { ClientLoad } from "../../../src/server/clients/client-load.js";
import type { ClientLimitsConfig } from "../../../src/server/config/config.js";
import type { CallAccount } from "../../../src/serving/grpc/accounts.js";
import { addClientMetrics } from "../../../src/serving/metrics/clients.js";
import { createMetrics } from "../../../src/serving/metrics/definitions.js";
import { ManualClock } from "../../serving/grpc/harness.js";

export const keys = (key: string, rangeEnd = "") => ({
  key: Buffer.from(key, "latin1"),
  rangeEnd: Buffer.from(rangeEnd),
});

export interface CallOptions {
  readonly user?: string;
  readonly requestBytes?: number;
  readonly responseBytes?: number;
  readonly readMs?: number;
  readonly code?: Code;
}

export function openLoad(limits?: ClientLimitsConfig) {
  const clock = new ManualClock();
  const lines: Record<string, unknown>[] = [];
  const write = (line: string) => void lines.push(JSON.parse(line));
  const logger = createLogger({ level: "info", format: "json", write, now: () => new Date(0) });
  const metrics = addClientMetrics(createMetrics());
  const hadClients: boolean[] = [];
  const onHasClients = (hasClients: boolean) => void hadClients.push(hasClients);
  const load = new ClientLoad({ clock, logger, metrics, slowCallMs: 300, limits, onHasClients });
  const connect = (remote = "10.0.0.1:1", userAgent = "app", certificateName?: string) => {
    const connection = load.open(remote, certificateName);
    const begin = (method: string, request: unknown, { user, requestBytes = 10 }: CallOptions = {}): CallAccount => {
      const account = connection.begin(`/service/${method}`, { "user-agent": userAgent });
      account.received(request, requestBytes);
      account.identified(user);
      return account;
    };
    const call = (method: string, request: unknown, options: CallOptions = {}): void => {
      const account = begin(method, request, options);
      if (options.readMs !== undefined) account.addReadTime(options.readMs);
      if (options.code === undefined) account.sent({}, options.responseBytes ?? 20);
      account.ended(options.code ?? Code.OK);
    };
    return { begin, call, close: () => connection.close() };
  };
  const report = (request: Partial<ClientLoadRequest> = {}) =>
    load.report(ClientLoadRequest.create({ slow: true, ...request }));
  return { clock, lines, hadClients, metrics, load, connect, report };
}
