/** The files that each released commit has written. record.test.ts creates the archives, and open.test.ts opens them. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { brotliCompressSync, brotliDecompressSync, constants } from "node:zlib";
import { bytes, type EtcdClient } from "../../../src/client/index.js";
import { releasedCommits } from "../released-version.js";

export const releases = releasedCommits.map((commit) => commit.slice(0, 7));
export const since = (release: string): string[] => releases.slice(releases.indexOf(release));

/** The data directories of each release: the number of members, and the signal that ended them. */
export const endings = [
  [1, "SIGTERM"],
  [1, "SIGKILL"],
  [3, "SIGTERM"],
  [3, "SIGKILL"],
] as const;

/** How far 0c53fa8 had come in a downgrade to member version 3.8 when it stopped, and the number of members. */
export const downgradeStages = [
  ["enabled", 1],
  ["inflating", 1],
  ["converted", 3],
] as const;

/** A temporary folder that is packed into an archive, or unpacked from one. */
export class Archive implements Disposable {
  readonly directory = mkdtempSync(join(tmpdir(), "litecd-released-"));
  readonly #file: string;

  constructor(release: string, name: string) {
    this.#file = fileURLToPath(new URL(`${release}/${name}.tar.br`, import.meta.url));
  }

  static unpack(release: string, name: string): Archive {
    const archive = new Archive(release, name);
    execFileSync("tar", ["-xf", "-"], {
      cwd: archive.directory,
      input: brotliDecompressSync(readFileSync(archive.#file)),
    });
    return archive;
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  /** The result of `describeStore`, as the release itself served it. */
  get expected(): Awaited<ReturnType<typeof describeStore>> {
    return JSON.parse(readFileSync(this.path("expected.json"), "utf8")) as never;
  }

  pack(expected: unknown): void {
    writeFileSync(this.path("expected.json"), JSON.stringify(expected));
    const tar = execFileSync("tar", ["-cf", "-", "--owner=0", "--group=0", "."], {
      cwd: this.directory,
      maxBuffer: 2 ** 30,
    });
    const params = { [constants.BROTLI_PARAM_QUALITY]: 9, [constants.BROTLI_PARAM_LGWIN]: 24 };
    mkdirSync(dirname(this.#file), { recursive: true });
    writeFileSync(this.#file, brotliCompressSync(tar, { params }));
  }

  [Symbol.dispose](): void {
    rmSync(this.directory, { recursive: true });
  }
}

const digest = (data: Uint8Array): string => createHash("sha256").update(data).digest("hex").slice(0, 8);

/** Describes everything that a client has stored. The hash covers the history. */
export async function describeStore(client: EtcdClient) {
  const { kvs, header } = await client.as(bytes).list({ all: true });
  const { auth, maintenance } = client.raw;
  const { hash, compactRevision } = await maintenance.hashKV({ revision: header.revision });
  const leases = await Promise.all((await client.leases.list()).map((id) => client.leases.timeToLive(id)));
  const { perm } = await auth.roleGet({ role: "reader" });
  return {
    values: kvs.map(({ keyBytes, value, lease }) => [digest(keyBytes), digest(value), lease].join()),
    versions: kvs.map(({ createRevision, modRevision, version }) => [createRevision, modRevision, version].join()),
    history: [hash, compactRevision, header.revision].join(),
    leases: leases.map((lease) => `${lease?.id} ${lease?.grantedTtl}`).toSorted(),
    access: [(await auth.userGet({ name: "ann" })).roles, perm.map(({ key }) => digest(key))].join(),
  };
}
