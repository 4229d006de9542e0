/** Runs command lines in this process against litecd and against a real etcd, and looks at the keys that they leave. */
import { afterAll, beforeAll, beforeEach, describe, expect } from "vitest";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { Member } from "../../support/member.js";
import { type Captured, litectl } from "../captured.js";
import { serverTargets } from "../servers.js";

export interface OnServer {
  readonly endpoint: string;
  readonly client: EtcdClient;
  readonly run: (...argv: string[]) => Promise<Captured>;
  /** What a command prints that has to succeed and to say nothing on stderr. */
  readonly said: (...argv: string[]) => Promise<string>;
  /** The same from `-w json`, an object a line. */
  readonly data: (...argv: string[]) => Promise<unknown[]>;
  readonly pairs: () => Promise<string[]>;
  readonly revisionOf: (key: string) => Promise<bigint | undefined>;
}

/** `fill` puts keys that all tests look at. Without it, each begins with an empty store. */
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
    const said = async (...argv: string[]): Promise<string> => {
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
      said,
      data: async (...argv) => {
        const lines = (await said(...argv, "-w", "json")).trimEnd().split("\n");
        return lines.map((line) => JSON.parse(line) as unknown);
      },
      pairs: async () => (await client.list({ all: true })).kvs.map(({ key, value }) => `${key}=${value}`),
      revisionOf: async (key) => (await client.get(key))?.modRevision,
    });
  });
}

/** What a command leaves that has printed this, and nothing else. */
export function done(stdout: string): Captured {
  return { exitCode: 0, stdout, stderr: "" };
}
