/** The validation of the backup settings, from every source of configuration. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { formatError } from "../../../src/runtime/process.js";
import { silentLogger, startServer } from "../../../src/server/index.js";
import { parseManaged } from "../../../src/server/managed/config.js";
import { configOf, errorOf, file, parse } from "./parse.js";

const url = "--backup-url=s3://b/p";
const recipient = "age1c5jz9qe8l4g0gznxzle2lfm6c4z3l8fh2y372vefuwnx69wlautqpv46yw";
const fromFile = (content: string) => configOf("--config-file=c.yaml", file(content)).backup;

describe("the backup flags", () => {
  it.each([
    [`--backup-recipient=${recipient}`, "--backup-recipient requires --backup-url"],
    ["--backup-url= --backup-interval=2s", "--backup-interval requires --backup-url"],
    ["--dev --backup-retention=1d", "--backup-retention requires --backup-url"],
    ["--backup-url=/srv/backup", "--backup-url: invalid backup URL"],
    [`${url} --backup-recipient=${recipient},`, "--backup-recipient: invalid age recipient"],
    [`${url} --backup-recipient=`, "--backup-recipient is empty"],
    [`${url} --backup-interval=0`, "--backup-interval must be between 10ms and 1h"],
    [`${url} --backup-interval=61m`, "--backup-interval must be between 10ms and 1h"],
    [`${url} --backup-snapshot-interval=1s`, "--backup-snapshot-interval must be at least --backup-interval"],
    [`${url} --backup-retention=-1h`, "--backup-retention must be a period"],
    [`${url} --backup-log-bytes=256`, "--backup-log-bytes must be at least 4096 bytes"],
    ["--data-dir=/d --backup-url=file:///d", "--backup-url is inside --data-dir"],
    ["--data-dir=/d --backup-url=file:///d/..backup", "--backup-url is inside --data-dir"],
    [`--data-dir=d --backup-url=file://${resolve("d/b")}`, "--backup-url is inside --data-dir"],
    ["--wal-dir=/w --backup-url=file:///w/b", "--backup-url is inside --wal-dir"],
  ])("refuse %s with exit code 2", (line, message) => {
    expect(errorOf(line)).toContain(`2 ${message}`);
  });

  it("accept a directory whose name only starts like that of the data directory", () => {
    expect(configOf("--data-dir=/d --backup-url=file:///d2").backup?.url).toBe("file:///d2");
  });

  it.each([
    ["backup-url", "s3://key:HUNTER2@b/p"],
    ["backup-url", "s3://b/p?secret=HUNTER2"],
    ["backup-recipient", "AGE-SECRET-KEY-1HUNTER2"],
  ])("do not repeat the secret in --%s=%s", (flag, value) => {
    const settings = Object.entries({ "backup-url": "s3://b/p", [flag]: value });
    const env = Object.fromEntries(
      settings.map(([name, text]) => [`ETCD_${name.toUpperCase().replace("-", "_")}`, text]),
    );
    for (const error of [
      errorOf(settings.map(([name, text]) => `--${name}=${text}`).join(" ")),
      errorOf("", { env }),
      errorOf("--config-file=c.yaml", file(JSON.stringify(Object.fromEntries(settings)))),
    ]) {
      expect(error).toContain(`2 --${flag}: invalid`);
      expect(error).not.toContain("HUNTER2");
    }
  });

  it("are read from a config file, which may list their defaults without a URL", () => {
    expect(
      fromFile(`backup-url: s3://b/p\nbackup-recipient: [${recipient}]\nbackup-interval: 5000000000`),
    ).toMatchObject({
      recipients: [recipient],
      intervalMs: 5000,
    });
    expect(fromFile("backup-recipient: []\nbackup-interval: 2000000000")).toBeUndefined();
    expect(() => fromFile("backup-interval: 5000000000")).toThrow("requires --backup-url");
    expect(() => fromFile("backup-url: s3://b/p\nbackup-retention: 30")).toThrow("in nanoseconds");
  });

  it("are passed to the members of --dev", () => {
    expect(parse(`--dev=3 ${url}`)).toMatchObject({ dev: { memberFlags: expect.arrayContaining([url]) } });
  });

  it.each([
    ["init", []],
    ["join", ["10.0.0.2", "--token-file=t"]],
  ] as const)("are accepted by litecd %s", (command, words) => {
    const argv = [...words, "--advertise=10.0.0.1", "--data-dir=d", "--backup-url", "s3://b/p"];
    const { parsed } = parseManaged(command, { argv, env: { ETCD_BACKUP_RETENTION: "1d" }, readFile: () => "" });
    expect(parsed).toMatchObject({ config: { backup: { url: "s3://b/p", retentionMs: 86_400_000 } } });
  });
});

it("startServer refuses a backup that a symbolic link puts into the data directory, and creates nothing", async () => {
  const directory = mkdtempSync(join(tmpdir(), "litecd-backup-config-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, "data"));
  symlinkSync("data", join(directory, "link"));
  const urls =
    "--listen-peer-urls=http://127.0.0.1:0 --listen-client-urls=http://127.0.0.1:0 --advertise-client-urls=http://127.0.0.1:0";
  const config = configOf(`${urls} --data-dir=${directory}/data --backup-url=file://${directory}/link/backup`);
  const starting = startServer({ config, logger: silentLogger, onFatal: () => undefined });
  expect(await starting.catch(formatError)).toMatch(/^--backup-url is inside --data-dir .*$/);
  expect(readdirSync(join(directory, "data"))).toEqual([]);
});
