/** The programs as parts of a shell script: their pipes, and `nohup`. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { describe, expect, it } from "vitest";
import { inShell, litecd, litectl, Member, onNode } from "../../support/member.js";

const shell = async (script: string) => (await promisify(execFile)("bash", ["-c", script])).stdout;
/** Prints 0 if the pipe on stdout is blocking. */
const flag = "{ echo $(( $(sed -n 's/^flags:\\s*//p' /proc/self/fdinfo/3) & 04000 )); } 3>&1";

describe.runIf(process.platform === "linux").each([
  ["the default runtime", litectl, litecd],
  ["Node", onNode("litectl"), onNode("litecd")],
])("on %s", (_, client, server) => {
  it("litectl leaves a shared pipe blocking, and passes it to a command", async () => {
    await using member = await Member.create(server, ["--unsafe-no-fsync"]);
    await member.start();
    const ctl = `${inShell(client)} --endpoints ${member.endpoint}`;
    const script = `{ ${ctl} put k v; ${flag}; ${ctl} lock l -- echo inside; } | cat`;
    expect(await shell(script)).toBe("OK\n0\ninside\n");
    const beside = `${ctl} watch k --rev 1 & until [ "$(${ctl} get seen)" ]; do sleep 0.1; done; ${flag}; kill $!`;
    const reader = `{ read -r _; read -r _; read -r _; ${ctl} put seen 1 >/dev/null; cat; }`;
    expect(await shell(`{ ${beside}; } | ${reader}`)).toBe("0\n");
  });

  it("a member and a watch without a terminal survive SIGHUP", async () => {
    await using member = await Member.create(server, ["--unsafe-no-fsync"]);
    await member.start();
    member.signal("SIGHUP");
    const ctl = `${inShell(client)} --endpoints ${member.endpoint}`;
    const script = `${ctl} put k before >/dev/null; exec 4< <(exec nohup ${ctl} watch k --rev 1); pid=$!
      for _ in 1 2 3; do read -r line <&4; done; kill -HUP $pid; ${ctl} put k after >/dev/null
      for _ in 1 2 3; do read -r line <&4; done; kill $pid; echo "$line"`;
    expect(await shell(script)).toBe("after\n");
  });
});
