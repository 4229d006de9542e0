/** Runs `snapshot agent` as a process, and parses its events. Needs `dist`. */
import { type ChildProcess, spawn } from "node:child_process";
import { litectl as program } from "../../support/member.js";

interface Event {
  readonly level: string;
  readonly ts: string;
  readonly msg: string;
  readonly [fact: string]: string | number;
}

export const eventsIn = (text: string): Event[] =>
  text
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as Event);

/** A running agent and its output. */
export class Agent implements AsyncDisposable {
  readonly child: ChildProcess;
  readonly gone: Promise<number | null>;
  text = "";

  constructor(...argv: string[]) {
    const words = [...program.args, "snapshot", "agent", "-w", "json", ...argv];
    this.child = spawn(program.command, words, { stdio: ["ignore", "pipe", "inherit"] });
    this.gone = new Promise((resolve) => this.child.once("exit", resolve));
    this.child.stdout?.on("data", (data: Buffer) => {
      this.text += data.toString();
    });
  }

  get messages(): readonly string[] {
    return eventsIn(this.text.slice(0, this.text.lastIndexOf("\n") + 1)).map(({ msg }) => msg);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.child.kill("SIGKILL");
    await this.gone;
  }
}
