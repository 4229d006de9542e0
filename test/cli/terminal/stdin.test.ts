/** Tests stdin handling: text in several encodings, whole-line passwords, and raw values. */
import { execFile } from "node:child_process";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { bytes, createClient, type EtcdClient, isEtcdError } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { onNode } from "../../support/member.js";
import { writeStdin } from "../../support/write-stdin.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import type { Captured } from "../captured.js";

let bundled: Bundled;
let server: TestServer;
let client: EtcdClient;

beforeAll(async () => {
  [bundled, server] = await Promise.all([bundledLitectl(onNode("litectl")), startTestServer()]);
  client = createClient({ endpoints: server.endpoint });
});
afterAll(async () => {
  await client.close();
  await Promise.all([server[Symbol.asyncDispose](), bundled[Symbol.asyncDispose]()]);
});

function run(argv: readonly string[], input: string | Uint8Array): Promise<Captured> {
  return new Promise((resolve) => {
    const all = [...argv, `--endpoints=${server.endpoint}`];
    const child = execFile(bundled.litectl, all, (error, stdout, stderr) => {
      resolve({ exitCode: typeof error?.code === "number" ? error.code : 0, stdout, stderr });
    });
    writeStdin(child, input);
  });
}

/** Encodes text as UTF-16LE with a byte order mark and CRLF, as Windows and PowerShell save it. */
const windows = (text: string): Buffer => Buffer.from(`\ufeff${text.replaceAll("\n", "\r\n")}`, "utf16le");

describe("a transaction", () => {
  const text = 'val("colour") = "blue"\n\nput colour grün\n\nput colour blue\nget colour';
  it.each([
    ["without a final newline", text],
    ["with a final newline", `${text}\n`],
    ["with a byte order mark and CRLF", `\ufeff${text.replaceAll("\n", "\r\n")}`],
    ["in UTF-16LE", windows(text)],
    ["in UTF-16BE", windows(text).swap16()],
  ])("%s is executed", async (_, input) => {
    await client.delete("colour");
    await expect(run(["txn"], input)).resolves.toEqual({
      exitCode: 0,
      stdout: "FAILURE\n\nOK\n\ncolour\nblue\n",
      stderr: "",
    });
    await expect(run(["txn"], input)).resolves.toEqual({ exitCode: 0, stdout: "SUCCESS\n\nOK\n", stderr: "" });
    await expect(client.get("colour")).resolves.toMatchObject({ value: "grün" });
  });

  it("that ends before its last section is rejected, since it may be truncated", async () => {
    await client.put("colour", "red");
    await expect(run(["txn"], "\nput colour green")).resolves.toEqual({
      exitCode: 3,
      stdout: "",
      stderr: expect.stringMatching(
        /^Error: EOF\n\{"level":"warn".*ended in the success requests.*blank line.*\}\n$/,
      ) as string,
    });
    await expect(client.get("colour")).resolves.toMatchObject({ value: "red" });
  });
});

it("put stores stdin byte for byte", async () => {
  const value = windows("text\n");
  await expect(run(["put", "value"], value)).resolves.toMatchObject({ exitCode: 0 });
  const found = await client.as(bytes).get("value");
  expect(Buffer.from(found?.value ?? [])).toEqual(value);
});

it("import reads the input that follows the prompted password", async () => {
  const lines = '{"key":"imported","value":"1"}\n{"key":"too","value":"2"}';
  await expect(run(["import", "--user=alice"], `secret\n${lines}`)).resolves.toEqual({
    exitCode: 0,
    stdout: "Password: \nImported 2 keys\n",
    stderr: "",
  });
});

/** Returns the passwords with which alice can log in. */
async function validPasswords(...passwords: readonly string[]): Promise<string[]> {
  const valid: string[] = [];
  await client.auth.enable();
  try {
    for (const password of passwords) {
      try {
        await client.raw.auth.authenticate({ name: "alice", password });
        valid.push(password);
      } catch (error) {
        if (!isEtcdError(error, "AuthFailed")) throw error;
      }
    }
  } finally {
    await using root = createClient({ endpoints: server.endpoint, auth: { username: "root", password: "r" } });
    await root.auth.disable();
  }
  return valid;
}

describe("a password", () => {
  beforeAll(async () => {
    await client.auth.users.add("root", { password: "r" });
    await client.auth.roles.add("root");
    await client.auth.users.grant("root", "root");
  });

  it.each([
    ["my pass word", "my pass word\n"],
    ["my pass word", "my pass word\r\nanother line\n"],
    ["my pass word", "my pass word"],
    [" between blanks\t", " between blanks\t\n"],
    ["my pass wörd", windows("my pass wörd\n")],
  ])("%j is read from the input %j", async (password, input) => {
    for (const name of await client.auth.users.list()) if (name === "alice") await client.auth.users.delete(name);
    const added = await run(["user", "add", "alice", "--interactive=false"], input);
    expect(added).toEqual({ exitCode: 0, stdout: "User alice created\n", stderr: "" });
    expect(await validPasswords(password, password.trim().split(" ")[0] ?? "")).toEqual([password]);
    await client.raw.auth.userChangePassword({ name: "alice", password: "other" });
    await expect(run(["user", "passwd", "alice", "--interactive=false"], input)).resolves.toMatchObject({
      exitCode: 0,
    });
    expect(await validPasswords(password, "other")).toEqual([password]);
  });

  it("that is not valid UTF-8 is rejected, since different passwords would become equal", async () => {
    const refused = { exitCode: 128, stdout: "", stderr: "Error: the password is not valid UTF-8\n" };
    const latin1 = Buffer.from("pässword\n", "latin1");
    await expect(run(["user", "add", "bob", "--interactive=false"], latin1)).resolves.toEqual(refused);
    await expect(run(["user", "passwd", "bob", "--interactive=false"], latin1)).resolves.toEqual(refused);
  });
});
