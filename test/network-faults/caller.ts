/**
 * Makes calls through third-party gRPC libraries. A small program for each library runs in its own process, uses one connection, and talks
 * to the test over this line protocol:
 *
 *     unary N PATH DEADLINE_MS MESSAGE  starts unary call number N; messages are base64-encoded
 *     open N PATH                       starts a bidirectional stream
 *     send N MESSAGE                    sends a message on that stream
 *     cancel N                          cancels the call; a no-op if it has ended
 *
 *     N message MESSAGE                 a response from the server
 *     N end CODE DETAILS                the call's final status
 */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { Code } from "../../proto/status.js";
import type { Method } from "../support/clients/raw-client.js";

/** The final status of a call, as reported by the gRPC library. */
export interface CallStatus {
  readonly code: number;
  readonly details: string;
}

/** One call. `end` resolves with its final status. */
export class Call<Req, Res> {
  readonly end: Promise<CallStatus>;
  readonly #send: (verb: string, message?: Uint8Array) => void;
  readonly #method: Method<Req, Res>;
  readonly #messages: Res[] = [];
  #resolveEnd: (end: CallStatus) => void = () => undefined;
  #wake: () => void = () => undefined;
  #ended: CallStatus | undefined;

  constructor(method: Method<Req, Res>, send: (verb: string, message?: Uint8Array) => void) {
    this.#method = method;
    this.#send = send;
    this.end = new Promise((resolve) => {
      this.#resolveEnd = resolve;
    });
  }

  /** Returns the next response. Rejects if the call ends without one. */
  async next(): Promise<Res> {
    while (this.#messages.length === 0) {
      if (this.#ended !== undefined) throw new Error(`the call ended with ${JSON.stringify(this.#ended)}`);
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    return this.#messages.shift() as Res;
  }

  send(request: Req): void {
    this.#send("send", this.#method.requestType.encode(request).finish());
  }

  cancel(): void {
    this.#send("cancel");
  }

  /** Handles an output line for this call. Only `Caller` uses this. */
  handleOutput(kind: string, rest: readonly string[]): void {
    if (kind === "message") {
      this.#messages.push(this.#method.responseType.decode(Buffer.from(rest[0] ?? "", "base64")));
    } else {
      this.#ended = { code: Number(rest[0]), details: rest.slice(1).join(" ") };
      this.#resolveEnd(this.#ended);
    }
    this.#wake();
  }
}

/** Runs a client program and makes calls through it. The creator must dispose of it. */
export class Caller implements AsyncDisposable {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #calls = new Map<string, Call<never, unknown>>();
  readonly #exited: Promise<unknown>;
  #count = 0;
  #errors = "";

  /** Starts `command` with the server's "host:port" as its last argument. */
  constructor(command: readonly string[], endpoint: string) {
    const [program = "", ...args] = command;
    this.#child = spawn(program, [...args, endpoint]);
    const killOnExit = (): void => void this.#child.kill("SIGKILL");
    process.once("exit", killOnExit);
    this.#exited = once(this.#child, "close").finally(() => process.off("exit", killOnExit));
    this.#child.stderr.on("data", (chunk: Buffer) => {
      this.#errors += chunk.toString();
    });
    createInterface({ input: this.#child.stdout }).on("line", (line) => this.#handleOutput(line));
    // If the program exits, pending calls end with its stderr, so write errors can be ignored.
    this.#child.stdin.on("error", () => undefined);
    this.#child.once("close", () => this.#endAll());
  }

  /** Starts a unary call and sends the request immediately. */
  unary<Req, Res>(method: Method<Req, Res>, request: Req, deadlineMs = 60_000): Call<Req, Res> {
    const message = Buffer.from(method.requestType.encode(request).finish()).toString("base64");
    return this.#begin(method, (number) => `unary ${number} ${method.path} ${deadlineMs} ${message}`);
  }

  /** Opens a bidirectional stream. */
  open<Req, Res>(method: Method<Req, Res>): Call<Req, Res> {
    return this.#begin(method, (number) => `open ${number} ${method.path}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#exited;
  }

  #begin<Req, Res>(method: Method<Req, Res>, line: (number: string) => string): Call<Req, Res> {
    this.#count += 1;
    const number = String(this.#count);
    const call = new Call(method, (verb, message) => {
      this.#writeLine(
        [verb, number, ...(message === undefined ? [] : [Buffer.from(message).toString("base64")])].join(" "),
      );
    });
    this.#calls.set(number, call as unknown as Call<never, unknown>);
    this.#writeLine(line(number));
    return call;
  }

  #writeLine(line: string): void {
    this.#child.stdin.write(`${line}\n`);
  }

  #handleOutput(line: string): void {
    const [number = "", kind = "", ...rest] = line.split(" ");
    this.#calls.get(number)?.handleOutput(kind, rest);
    if (kind === "end") this.#calls.delete(number);
  }

  #endAll(): void {
    for (const call of this.#calls.values())
      call.handleOutput("end", [String(Code.UNKNOWN), `the client program exited: ${this.#errors}`]);
  }
}
