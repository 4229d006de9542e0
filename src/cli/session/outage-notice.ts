/** User interaction while a command connects: the password prompt, and notices about unreachable servers. */

import { status } from "../../../proto/status.js";
import type { UserInteraction } from "../../admin/connection/connection.js";
import { withFlagNames } from "../../admin/error-text.js";
import type { EtcdClient, StatusEvent } from "../../client/index.js";
import { escapeToOneLine } from "../terminal/control-characters.js";
import { promptForPassword } from "../terminal/passwords.js";
import { isStderrInteractive, writeError, writeLog, writeStyled } from "../terminal/streams.js";

/**
 * Returns the callbacks that a connection uses to interact with the user. If set, `passwordCommand` supplies the password instead of a
 * prompt.
 */
export function createPrompter(passwordCommand: readonly string[] | undefined): UserInteraction {
  return {
    passwordCommand,
    askPassword: () => promptForPassword("Password: "),
    notify: writeError,
    noteWaiting: (client) => new OutageNotice(client),
  };
}

const noticeDelayMs = 1_000;
/** Longer than the default `--dial-timeout`, after which most TLS failures end the command with an error. */
const scriptNoticeDelayMs = 3_000;
/** Longer than the usual restart of a server, which needs no mention in a script's log. */
const longOutageMs = 30_000;

/**
 * Reports on stderr why a client has no connection, or that a server refuses its requests. The same message is not repeated. The caller
 * must dispose of this object.
 *
 * On a terminal, a notice appears after a short delay. Otherwise the report is a log line in etcdctl's format. That line is written only
 * for problems that may need intervention: a permanent failure after the client was connected, a TLS failure that delays the first
 * connection, any failure that lasts 30 s, or "too many requests".
 */
export class OutageNotice implements Disposable {
  private readonly client: EtcdClient;
  private readonly ending = new AbortController();
  private readonly isHumanReadable = isStderrInteractive();
  private timer: NodeJS.Timeout | undefined;
  private wasConnected = false;
  private reason = "";
  /** The messages of the current outage. */
  private readonly reported = new Set<string>();
  private readonly startedMs = performance.now();
  /** The time of the current outage's first failure. */
  private outageSinceMs: number | undefined;

  /** Create this object just before the client is used, because the delay before the first notice starts here. */
  constructor(client: EtcdClient) {
    this.client = client;
    this.wasConnected = client.state === "connected";
    if (!this.wasConnected) this.scheduleNotice();
    void this.follow();
  }

  [Symbol.dispose](): void {
    this.ending.abort();
    clearTimeout(this.timer);
  }

  private async follow(): Promise<void> {
    for await (const event of this.client.status({ signal: this.ending.signal })) this.onStatusEvent(event);
  }

  private onStatusEvent(event: StatusEvent): void {
    if (event.type === "connected") {
      this.wasConnected = true;
      this.reported.clear();
      this.reason = "";
      this.outageSinceMs = undefined;
      clearTimeout(this.timer);
      this.timer = undefined;
    } else if (event.type === "unhealthy" && event.cause.message === status.TooManyRequests.message) {
      // The client retries, and a command without a deadline would wait in silence.
      this.report(`${event.endpoint}: ${event.cause.message}`);
    } else if (event.type === "unhealthy" && this.client.state !== "connected") {
      const { endpoint, cause } = event;
      this.reason = withFlagNames(`${endpoint}: ${cause.message}`);
      this.outageSinceMs ??= performance.now();
      if (this.isHumanReadable) this.scheduleNotice();
      else if (this.mayNeedIntervention(cause, performance.now() - this.outageSinceMs)) this.report(this.reason);
    }
  }

  private mayNeedIntervention(cause: Error, outageMs: number): boolean {
    if (outageMs >= longOutageMs) return true;
    if (this.wasConnected) return "lasting" in cause && cause.lasting === true;
    // A command without a deadline keeps waiting if, for example, one endpoint is down and the others reject the certificate.
    return cause.message.startsWith("TLS: ") && performance.now() - this.startedMs >= scriptNoticeDelayMs;
  }

  private scheduleNotice(): void {
    if (!this.isHumanReadable) return;
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      const { endpoints, state } = this.client;
      if (state === "connected" || state === "closed") return;
      this.report(this.reason === "" ? `${endpoints.join(", ")}: no response yet` : this.reason);
    }, noticeDelayMs).unref();
  }

  private report(reason: string): void {
    if (this.reported.has(reason)) return;
    this.reported.add(reason);
    // The escape sequence erases whatever is left of a progress line.
    if (this.isHumanReadable)
      void writeStyled(`waiting for ${escapeToOneLine(Buffer.from(reason))}\u001b[K\n`, "stderr");
    else void writeLog("warn", "waiting for a server", { error: reason });
  }
}
