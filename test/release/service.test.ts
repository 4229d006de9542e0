/** The Debian package with the real binary, in a container with systemd and under lintian. */

import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { debianPackage } from "../../scripts/release/debian.mjs";
import { collectLicences } from "../../scripts/release/licences.mjs";
import { isInPath } from "../support/programs.js";
import { programsDirectory } from "../support/settings.js";

const root = fileURLToPath(new URL("../..", import.meta.url));

function reasonToSkip(): string | undefined {
  if (!isInPath("systemd-nspawn")) return "systemd-nspawn is not installed";
  const mayMount = spawnSync("unshare", ["--mount", "mount", "-t", "tmpfs", "none", "/mnt"]).status === 0;
  return mayMount ? undefined : "mounting is not permitted";
}

const reason = reasonToSkip();
const title = `has a service that starts only on request, survives upgrades, stays down on corrupt data, and keeps its data when removed${reason === undefined ? "" : ` (skipped: ${reason})`}`;

/** Prints the lines that the test compares. dpkg's own output is suppressed. */
const script = `
quiet() { "$@" >/srv/log 2>&1 || { echo "FAILED $*"; cat /srv/log; journalctl --no-pager --unit litecd; }; }
quiet dpkg --install /srv/*.deb
echo "installed: $(systemctl is-enabled litecd) $(systemctl is-active litecd)"
quiet dpkg --install /srv/*.deb
echo "upgraded before the first start: $(systemctl is-enabled litecd) $(systemctl is-active litecd)"
quiet systemctl enable --now litecd
echo "started: $(systemctl is-enabled litecd) $(systemctl is-active litecd) $(stat --format '%U %a' /var/lib/litecd)"
litectl put kept yes
quiet dpkg --install /srv/*.deb
echo "upgraded: $(systemctl is-active litecd) $(litectl get kept --print-value-only)"
systemctl stop litecd
cp --archive /var/lib/litecd/member /srv/member
head --bytes 8192 /dev/zero | tr '\\0' x | dd of=/var/lib/litecd/member/raft.db conv=notrunc status=none
systemctl start litecd 2>/dev/null
echo "damaged: $(systemctl show --value --property ExecMainStatus litecd) $(systemctl show --value --property SubState litecd)"
cp --archive /srv/member /var/lib/litecd
quiet systemctl start litecd
quiet systemctl disable litecd
quiet dpkg --install /srv/*.deb
echo "disabled before an upgrade: $(systemctl is-enabled litecd)"
quiet dpkg --remove litecd
echo "removed: $(systemctl is-active litecd) $(pgrep --count litecd)"
dpkg --purge litecd | tail -n 1
ls /var/lib/litecd
`;

/** Follows the instructions in /etc/default/litecd. */
const joinScript = `
cd /root
ip address add 10.0.0.1/32 dev lo
dpkg --install /srv/*.deb >/dev/null
sed -i -E '/^#(LITECD_ARGS|ETCD_ADVERTISE|ETCD_TOKEN_FILE)=/s/^#//' /etc/default/litecd
instructions() { sed -n -E "s/^#   ($1.*)/\\1/p" /etc/default/litecd | sh -e >/srv/log 2>&1 || cat /srv/log; }
instructions '(install -d|runuser)'
cp /var/lib/litecd/{join-token,admin.json} .
instructions 'install -D'
timeout 60 systemctl enable --now --quiet litecd || journalctl --no-pager --unit litecd
echo "started: $(systemctl is-active litecd)"
for part in ca cert key; do jq --raw-output .$part admin.json >$part; done
ctl() { litectl --endpoints https://10.0.0.1:2379 --cacert ca --cert cert --key key "$@"; }
ctl put kept yes
dpkg --install /srv/*.deb >/dev/null
echo "upgraded: $(systemctl is-active litecd) $(ctl get kept --print-value-only)"
systemctl stop litecd
rm -r /var/lib/litecd
timeout 5 systemctl start litecd
echo "wiped: $(systemctl is-active litecd) $(systemctl show --value --property NRestarts litecd)"
systemctl stop litecd
echo "stopped while waiting: $(systemctl is-active litecd)"
`;

/** systemd would delete what the service has written to these directories. */
const temporaryScript = `
dpkg --install /srv/*.deb >/dev/null
for directory in /tmp /var/tmp /dev/shm; do
  echo "ETCD_BACKUP_URL=file://$directory/backup" >/etc/default/litecd
  systemctl restart litecd
  for _ in {1..100}; do
    litectl backup status >/srv/log 2>&1 && { echo "$directory: healthy"; break; }
    grep -qi 'read-only' /srv/log && { echo "$directory: read-only"; break; }
    sleep 0.2
  done
done
`;

const hasLintian = isInPath("lintian");

describe.skipIf(reason !== undefined && !hasLintian)("the Debian package", { timeout: 300_000 }, () => {
  let folder: string;
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), "litecd-service-"));
    const programs = programsDirectory ?? join(root, `dist/single/linux-${process.arch}`);
    if (programsDirectory === undefined) execFileSync(process.execPath, ["scripts/standalone.mjs"], { cwd: root });
    const architecture = execFileSync("dpkg", ["--print-architecture"], { encoding: "utf8" }).trim();
    const [work, out] = [join(folder, "work"), join(folder, "machine")];
    for (const made of [work, out]) mkdirSync(made);
    await debianPackage({
      program: join(programs, "litecd"),
      architecture,
      version: "1.2.0",
      licences: collectLicences(JSON.parse(readFileSync(join(programs, "packages.json"), "utf8")) as string[]),
      email: "ada@example.org",
      time: "1700000000",
      work,
      out,
    });
  }, 900_000);
  afterAll(() => rmSync(folder, { recursive: true, force: true }));

  it.skipIf(!hasLintian)("has no lintian errors (skipped without lintian)", () => {
    const options = { cwd: join(folder, "machine"), encoding: "utf8" } as const;
    const { status, stdout } = spawnSync("sh", ["-c", "lintian --fail-on error *.deb"], options);
    expect({ status, errors: stdout.match(/^E: .*/gm) }).toEqual({ status: 0, errors: null });
  });

  function runInContainer(text: string): string[] {
    writeFileSync(join(folder, "machine/run"), text);
    rmSync(join(folder, "machine/machine"), { recursive: true, force: true });
    const args = ["--mount", join(root, "test/release/machine.sh"), join(folder, "machine")];
    return execFileSync("unshare", args, { encoding: "utf8" }).split("\n");
  }

  it.skipIf(reason !== undefined)("runs litecd join, which never bootstraps a wiped member", () => {
    expect(runInContainer(joinScript)).toEqual([
      "started: active",
      "OK",
      "upgraded: active yes",
      "wiped: activating 0",
      "stopped while waiting: inactive",
      "",
    ]);
  });

  it.skipIf(reason !== undefined)("reports a backup in a temporary directory as failed", () => {
    const refused = ["/tmp", "/var/tmp", "/dev/shm"].map((directory) => `${directory}: read-only`);
    expect(runInContainer(temporaryScript)).toEqual([...refused, ""]);
  });

  it.skipIf(reason !== undefined)(title, () => {
    expect(runInContainer(script)).toEqual([
      "installed: disabled inactive",
      "upgraded before the first start: disabled inactive",
      "started: enabled active litecd 700",
      "OK",
      "upgraded: active yes",
      "damaged: 70 failed",
      "disabled before an upgrade: disabled",
      "removed: inactive 0",
      "The data of litecd is kept in /var/lib/litecd. To delete it, too: rm -r /var/lib/litecd",
      "member",
      "",
    ]);
  });
});
