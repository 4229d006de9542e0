/** The commands that etcdctl runs without a timeout. */
import { expect, it } from "vitest";
import { freePorts } from "../../support/free-ports.js";
import { litectl } from "../captured.js";

it.each(["user list", "user get a", "role add a", "role list", "lease list", "lease timetolive 1"])(
  "%s fails after --command-timeout if no endpoint responds",
  async (command) => {
    const [port] = await freePorts(1);
    const { exitCode, stderr } = await litectl([
      `--endpoints=127.0.0.1:${port}`,
      "--command-timeout=200ms",
      ...command.split(" "),
    ]);
    expect(exitCode).not.toBe(0);
    expect(stderr).toContain("context deadline exceeded");
  },
);
