/**
 * Takes snapshots under write load while the member's threads are paused at random. Each snapshot must be a consistent state and contain
 * every write that was acknowledged before it began.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import BetterSqlite3 from "better-sqlite3";
import { expect, it, onTestFailed, onTestFinished } from "vitest";
import { createClient } from "../../src/client/index.js";
import { litecd, Member, type Program } from "../support/member.js";
import { isInstalled } from "../support/programs.js";
import { isNightly } from "../support/settings.js";
import { compiler } from "../support/slow-disk.js";

const snapshots = isNightly ? 2000 : 90;
const keys = 500;
const retainedRevisions = 1000;
const canPreload = process.platform === "linux" && isInstalled(compiler);

function withPauses(program: Program, dir: string): Program {
  const library = join(dir, "pauses.so");
  const source = fileURLToPath(new URL("pauses.c", import.meta.url));
  execFileSync(compiler, ["-shared", "-fPIC", "-O1", "-o", library, source, "-ldl"]);
  return { ...program, command: "env", args: [`LD_PRELOAD=${library}`, program.command, ...program.args] };
}

/** Every revision is one put, so the counts follow from the revision. This does not rely on `snapshot verify`. */
function expectConsistent(file: string, acknowledged: number): void {
  const database = new BetterSqlite3(file, { readonly: true });
  const one = (sql: string) => database.prepare(sql).pluck().get();
  try {
    expect(one("PRAGMA integrity_check")).toBe("ok");
    const revision = Number(one("SELECT v FROM meta WHERE k = 'revision'"));
    const compacted = Number(one("SELECT v FROM meta WHERE k = 'compact_revision'") ?? 1);
    expect(revision).toBeGreaterThanOrEqual(acknowledged);
    expect({
      versions: one("SELECT total(ver) FROM cur"),
      changes: one(`SELECT count(*) FROM rev WHERE id >> 20 > ${compacted}`),
      dangling: one("SELECT count(*) FROM cur WHERE id NOT IN (SELECT id FROM rev)"),
    }).toEqual({ versions: revision - 1, changes: revision - compacted, dangling: 0 });
  } finally {
    database.close();
  }
}

it.skipIf(!canPreload)(
  `takes ${snapshots} consistent snapshots under write load (needs Linux and a C compiler)`,
  { timeout: 180_000 + snapshots * 2000 },
  async () => {
    const dir = mkdtempSync(join(tmpdir(), "litecd-snapshots-"));
    onTestFinished(() => rmSync(dir, { recursive: true }));
    await using member = await Member.create(withPauses(litecd, dir));
    await member.start();
    onTestFailed(() => console.error(member.log));
    await using writer = createClient({ endpoints: member.endpoint });
    await using saver = createClient({ endpoints: member.endpoint });
    const run = { acknowledged: 0, puts: 0, left: snapshots, isOver: false };
    const put = async () => {
      const { header } = await writer.put(`key/${run.puts++ % keys}`, "v".repeat(100));
      run.acknowledged = Math.max(run.acknowledged, Number(header.revision));
      return Number(header.revision);
    };
    const write = async () => {
      while (!run.isOver) {
        const revision = await put();
        // Keeps the snapshots small and causes free pages to be reused.
        if (revision % retainedRevisions === 0) await writer.compact(BigInt(revision - retainedRevisions / 2));
      }
    };
    const save = async (file: string) => {
      while (!run.isOver && run.left > 0) {
        run.left -= 1;
        const { acknowledged } = run;
        await saver.maintenance.snapshot().save(join(dir, file));
        expectConsistent(join(dir, file), acknowledged);
      }
    };
    await put();
    const writers = Array.from({ length: 4 }, write);
    const savers = Promise.all([save("a.db"), save("b.db"), save("c.db")]);
    await Promise.race([savers, ...writers]).finally(() => {
      run.isOver = true;
    });
    await Promise.all(writers);
    // The first put, at revision 2, precedes the snapshots.
    expect(run.acknowledged).toBeGreaterThan(2);
    expect(member.log).not.toContain('"level":"error"');
  },
);
