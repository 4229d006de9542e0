/** Tests how keys, values and changes are shown on a terminal: formatted, in colour, and with control characters escaped. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { configMap } from "../../admin/values/sample-values.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { onTerminal, type Typing } from "../on-terminal.js";

let bundled: Bundled;
let server: TestServer;
let client: EtcdClient;
const ctrlC = "\u0003";

beforeAll(async () => {
  [bundled, server] = await Promise.all([bundledLitectl(), startTestServer()]);
  client = createClient({ endpoints: server.endpoint });
  await client.put("a/json", '{"n":1}'); // revision 2
  await client.put("a/json", '{"n":2}');
  await client.raw.kv.put({ key: Buffer.from("a/object"), value: configMap });
  await client.delete("a/object"); // revision 5
  await client.raw.kv.put({ key: Buffer.from("a/object"), value: configMap });
  await client.put("danger\u001b[31m", "\u001b]0;title\u0007");
});
afterAll(async () => {
  await client.close();
  await server.close();
  await bundled[Symbol.asyncDispose]();
});

/** Returns the terminal output of a command line, without colours by default. */
async function terminalOutput(
  line: string,
  { colours = false, typings = [] as readonly Typing[] } = {},
): Promise<string> {
  const env = { ETCDCTL_ENDPOINTS: server.endpoint, ...(colours ? {} : { NO_COLOR: "1" }) };
  return (await onTerminal([bundled.litectl, ...line.split(" ")], { env, typings })).output;
}

const object = `(binary, ${configMap.length} B, Kubernetes ConfigMap shop/web-1)`;

describe("on a terminal, litectl", () => {
  it("shows each key with a readable value", async () => {
    expect(await terminalOutput("get a/ --prefix")).toBe(`a/json\n{\n  "n": 2\n}\na/object\n${object}\n`);
  });

  it.each(["get missing", "user list", "role list", "alarm list"])(
    "prints nothing for an empty %s, as etcdctl does",
    async (line) => {
      expect(await terminalOutput(line)).toBe("");
    },
  );

  it("reports which blank line is missing from the input of txn", async () => {
    const { exitCode, output } = await onTerminal(["sh", "-c", `printf '\\nput k v\\n' | "$0" txn`, bundled.litectl]);
    expect(exitCode).toBe(3);
    expect(output).toMatch(/^Error: EOF\n {2}Nothing was sent: .* blank line that closes the success requests/);
  });

  it.each(["get a/json -w simple", "get a/json --decode none"])(
    "prints the same bytes as etcdctl for %s",
    async (line) => {
      expect(await terminalOutput(line)).toBe('a/json\n{"n":2}\n');
    },
  );

  it("shows the time, revision and diff of each watch event", async () => {
    const typings = [["revision 6: created a/object", ctrlC]] as const;
    const output = await terminalOutput("watch a/ --prefix --rev 2 --prev-kv", { typings });
    const lines = output.replace("^C", "").trimEnd().split("\n");
    expect(lines.map((line) => line.replace(/^\d\d:\d\d:\d\d {2}/, "TIME ")).join("\n")).toBe(
      `TIME revision 2: created a/json
  {
    "n": 1
  }
TIME revision 3: changed a/json
 {
-  "n": 1
+  "n": 2
 }
TIME revision 4: created a/object
  ${object}
TIME revision 5: deleted a/object
TIME revision 6: created a/object
  ${object}`,
    );
  });

  it("prints watch events as etcdctl does with -w simple", async () => {
    const typings = [["DELETE", ctrlC]] as const;
    const output = await terminalOutput("watch a/ --prefix --rev 2 -w simple", { typings });
    expect(output).toMatch(/^PUT\na\/json\n\{"n":1\}\nPUT\na\/json\n\{"n":2\}\nPUT\na\/object\nk8s\\x00/);
  });

  it("uses colours unless NO_COLOR is set", async () => {
    const escape = "\u001b[";
    const lines = ["tree --sizes", "find ** --value n", "history a/json --diff"];
    const coloured = await Promise.all(lines.map((line) => terminalOutput(line, { colours: true })));
    expect(coloured.filter((output) => !output.includes(escape))).toEqual([]);
    expect(await terminalOutput("history a/json --diff")).not.toContain(escape);
  });

  it("escapes control characters in keys and values", async () => {
    const lines = ["tree danger", "find d* --value title", "get danger --prefix"];
    expect(await Promise.all(lines.map((line) => terminalOutput(line)))).toEqual([
      "1  danger\\x1b[31m\n1 key at revision 7\n",
      "danger\\x1b[31m: \\x1b]0;title\\x07\n",
      "danger\\x1b[31m\n\\x1b]0;title\\x07\n",
    ]);
  });

  it("reports an empty result, where a pipe gets no output", async () => {
    expect(await terminalOutput("tree nosuch")).toBe("0 keys at revision 7\n");
    expect(await terminalOutput("history nosuch")).toBe(
      "the key has no history: it never existed, or was deleted and compacted\n",
    );
  });
});
