/** Test harness that runs litectl in-process against litecd and etcd, and inspects the resulting keys. */
import { afterAll, beforeAll, beforeEach, describe, expect } from "vitest";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { Member } from "../../support/member.js";
import { type Captured, litectl } from "../captured.js";
import { serverTargets } from "../servers.js";

export interface OnServer {
  readonly endpoint: string;
  readonly client: EtcdClient;
  readonly run: (...argv: string[]) => Promise<Captured>;
  /** Runs a command, asserts that it succeeds with an empty stderr, and returns its stdout. */
  readonly output: (...argv: string[]) => Promise<string>;
  /** Like `output`, but adds `-w json` and parses each line. */
  readonly jsonLines: (...argv: string[]) => Promise<unknown[]>;
  readonly pairs: () => Promise<string[]>;
  readonly revisionOf: (key: string) => Promise<bigint | undefined>;
}

/** Runs `tests` against each server. `fill` seeds keys for all tests; without it, each test starts with an empty store. */
export function onServers(tests: (server: OnServer) => void, fill?: (client: EtcdClient) => Promise<void>): void {
  describe.each(serverTargets)("with $name", ({ program }) => {
    let member: Member;
    let client: EtcdClient;

    beforeAll(async () => {
      member = await Member.create(program);
      await member.start();
      client = createClient({ endpoints: member.endpoint });
      await fill?.(client);
    });
    afterAll(async () => {
      await client?.close();
      await member?.dispose();
    });
    if (fill === undefined) {
      beforeEach(async () => {
        await client.delete({ all: true });
      });
    }

    const run = (...argv: string[]): Promise<Captured> => litectl([...argv, "--endpoints", member.endpoint]);
    const output = async (...argv: string[]): Promise<string> => {
      const { exitCode, stdout, stderr } = await run(...argv);
      expect([exitCode, stderr]).toEqual([0, ""]);
      return stdout;
    };
    tests({
      get endpoint() {
        return member.endpoint;
      },
      get client() {
        return client;
      },
      run,
      output,
      jsonLines: async (...argv) => {
        const lines = (await output(...argv, "-w", "json")).trimEnd().split("\n");
        return lines.map((line) => JSON.parse(line) as unknown);
      },
      pairs: async () => (await client.list({ all: true })).kvs.map(({ key, value }) => `${key}=${value}`),
      revisionOf: async (key) => (await client.get(key))?.modRevision,
    });
  });
}

/** Returns the expected result of a successful command that prints only `stdout`. */
export function succeeded(stdout: string): Captured {
  return { exitCode: 0, stdout, stderr: "" };
}
