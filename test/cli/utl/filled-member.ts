/** Fixture for the utl tests: a member with keys, a lease, a user and a role, and a snapshot of that member. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Member, residentLitecd } from "../../support/member.js";
import { litectl } from "../captured.js";

/** Runs litectl and returns its stdout. Throws if it fails. */
export async function run(...argv: string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await litectl(argv);
  if (exitCode !== 0) throw new Error(`${argv.join(" ")} exited with code ${exitCode}: ${stderr}`);
  return stdout;
}

/** Returns the `snapshot restore` flags for a member that has not started yet. */
export function restoreFlags(member: Member, members: readonly Member[]): readonly string[] {
  return [
    `--data-dir=${member.dataDir}`,
    `--name=${member.name}`,
    `--initial-cluster=${members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",")}`,
    `--initial-advertise-peer-urls=${member.peerUrl}`,
  ];
}

/** Runs a command with `-w json` and parses the output. Integers over 53 bits lose precision, which these tests tolerate. */
export async function runJson(endpoint: string, ...argv: string[]): Promise<Record<string, unknown>> {
  return JSON.parse(await run(...argv, "--endpoints", endpoint, "-w", "json")) as Record<string, unknown>;
}

/** Fills a store up to revision 7, compacted at 4: two keys (one with a lease), one deleted key, a user and a role. */
export async function fill(endpoint: string): Promise<{ leaseId: string }> {
  const at = ["--endpoints", endpoint];
  await run("put", "foo", "old", ...at);
  await run("put", "foo", "bar", ...at);
  await run("put", "gone", "x", ...at);
  await run("del", "gone", ...at);
  const leaseId = / ([0-9a-f]{16}) /.exec(await run("lease", "grant", "6000", ...at))?.[1] ?? "";
  await run("put", "leased", "v", "--lease", leaseId, ...at);
  await run("put", "foo", "baz", ...at);
  await run("compaction", "4", ...at);
  await run("user", "add", "ann", "--no-password", ...at);
  await run("role", "add", "reader", ...at);
  await run("user", "grant-role", "ann", "reader", ...at);
  return { leaseId };
}

/** A running member with test data, and its snapshot. The caller must dispose of it. */
export class FilledMember implements AsyncDisposable {
  readonly member: Member;
  /** Temporary directory for the files that a test writes. */
  readonly directory: string;
  readonly leaseId: string;

  private constructor(member: Member, directory: string, leaseId: string) {
    this.member = member;
    this.directory = directory;
    this.leaseId = leaseId;
  }

  static async start(): Promise<FilledMember> {
    const member = await Member.create(residentLitecd, ["--unsafe-no-fsync"]);
    const directory = await mkdtemp(join(tmpdir(), "litecd-utl-"));
    try {
      await member.start();
      const { leaseId } = await fill(member.endpoint);
      await run("snapshot", "save", join(directory, "s.db"), "--endpoints", member.endpoint);
      return new FilledMember(member, directory, leaseId);
    } catch (error) {
      await member.dispose();
      await rm(directory, { recursive: true, force: true });
      throw error;
    }
  }

  get snapshot(): string {
    return this.path("s.db");
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.member.dispose();
    await rm(this.directory, { recursive: true, force: true });
  }
}
