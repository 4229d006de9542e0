/** User interaction while a command connects: the password prompt, and notices about unreachable servers. */
import type { EtcdClient, StatusEvent } from "../../client/index.js";
import type { Person } from "../../explore/connection/connection.js";
import { inFlags } from "../../explore/error-text.js";
import { harmlessLine } from "../terminal/control-characters.js";
import { askPassword } from "../terminal/passwords.js";
import { isReadByPerson, writeError, writeLog, writeStyled } from "../terminal/streams.js";

/** If set, `passwordCommand` supplies the password instead of a prompt. */
export function personWith(passwordCommand: readonly string[] | undefined): Person {
  return {
    passwordCommand,
    askPassword: () => askPassword("Password: "),
    tell: writeError,
    noteWaiting: (client) => new OutageNotice(client),
  };
}

const patienceMs = 1_000;

/**
 * Reports on stderr why a client has no connection, without repeating a message. A terminal gets a notice after a short delay. A script
 * gets a log line in etcdctl's format, and only for problems that need intervention, such as an expired certificate. The owner must dispose
 * of it.
 */
export class OutageNotice implements Disposable {
  private readonly client: EtcdClient;
  private readonly ending = new AbortController();
  private readonly isForPerson = isReadByPerson();
  private timer: NodeJS.Timeout | undefined;
  private wasConnected = false;
  private reason = "";
  private told: string | undefined;

  /** Create the notice just before the client is used. */
  constructor(client: EtcdClient) {
    this.client = client;
    this.wasConnected = client.state === "connected";
    if (!this.wasConnected) this.tellSoon();
    void this.follow();
  }

  [Symbol.dispose](): void {
    this.ending.abort();
    clearTimeout(this.timer);
  }

  private async follow(): Promise<void> {
    for await (const event of this.client.status({ signal: this.ending.signal })) this.take(event);
  }

  private take(event: StatusEvent): void {
    if (event.type === "connected") {
      this.wasConnected = true;
      this.told = undefined;
      this.reason = "";
      clearTimeout(this.timer);
      this.timer = undefined;
    } else if (event.type === "unhealthy" && this.client.state !== "connected") {
      const { endpoint, cause } = event;
      this.reason = inFlags(`${endpoint}: ${cause.message}`);
      if (this.isForPerson) this.tellSoon();
      else if (this.wasConnected && "lasting" in cause && cause.lasting === true) this.tellScript();
    }
  }

  private tellSoon(): void {
    if (!this.isForPerson) return;
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      const { endpoints, state } = this.client;
      if (state === "connected" || state === "closed") return;
      const reason = this.reason === "" ? `${endpoints.join(", ")}: no response yet` : this.reason;
      this.tell(reason, (text) => {
        // Erase any rest of a progress line.
        void writeStyled(`waiting for ${harmlessLine(Buffer.from(text))}\u001b[K\n`, "stderr");
      });
    }, patienceMs).unref();
  }

  private tellScript(): void {
    this.tell(this.reason, (error) => void writeLog("warn", "waiting for a server", { error }));
  }

  private tell(text: string, write: (text: string) => void): void {
    if (text === this.told) return;
    this.told = text;
    write(text);
  }
}
