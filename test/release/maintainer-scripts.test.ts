/** The systemd calls of the Debian package's postinst. Every program that it runs is a stub that records its arguments. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";

const postinst = readFileSync(new URL("../../scripts/release/debian/postinst", import.meta.url), "utf8");

let root: string;
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "litecd-postinst-"));
  mkdirSync(join(root, "run/systemd/system"), { recursive: true });
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

/** Returns the calls that enable or start the service. `failing` is the deb-systemd-helper query that should fail. */
function run(args: readonly string[], failing = "none"): readonly string[] {
  const stub = `#!/bin/sh\necho "$*" >> "${root}/calls"\ncase "$*" in *${failing}*) exit 1;; esac\n`;
  for (const name of ["adduser", "deb-systemd-helper", "systemctl", "timeout"]) {
    writeFileSync(join(root, name), stub, { mode: 0o755 });
  }
  const script = postinst.replaceAll(/ \/(run|var)\//g, ` ${root}/$1/`);
  execFileSync("/bin/sh", ["-c", script, "postinst", ...args], { env: { PATH: root } });
  return (
    readFileSync(join(root, "calls"), "utf8").match(/(?<![\w-])(enable|start|restart|try-restart)(?= litecd)/g) ?? []
  );
}

it("neither enables nor starts the service on installation", () => {
  expect(run(["configure", ""], "debian-installed")).toEqual(["try-restart"]);
});

it("keeps an enabled service enabled on upgrade, and restarts it only if it is running", () => {
  expect(run(["configure", "1.0.0"])).toEqual(["enable", "try-restart"]);
});

it("keeps a disabled service disabled on upgrade", () => {
  expect(run(["configure", "1.0.0"], "was-enabled")).toEqual(["try-restart"]);
});

it("restarts a member that has data after a failed removal", () => {
  mkdirSync(join(root, "var/lib/litecd/member"), { recursive: true });
  expect(run(["abort-remove"])).toContain("start");
});
