/** A running member with client limits: the errors on the wire, and the calls that are never limited. */
import { spawn } from "node:child_process";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { Code } from "../../../proto/status.js";
import { createClient } from "../../../src/client/index.js";
import { parseConfig } from "../../../src/server/config/parse.js";
import { rawClient } from "../../support/clients/raw-client.js";
import { litectl, Member, residentLitecd } from "../../support/member.js";

const tooMany = "etcdserver: too many requests";
const key = Buffer.from("k");
let member: Member;
const tokens: Record<string, { metadata: { token: string } }> = {};

function connect() {
  const client = rawClient(member.endpoint);
  onTestFinished(client.close);
  return client;
}

beforeAll(async () => {
  const limits = ["connections=single=1,pair=2", "watches=2,root=0", "read-rate=reader=1", "write-rate=writer=1"];
  member = await Member.create(residentLitecd, ["--bcrypt-cost=4", ...limits.map((limit) => `--max-client-${limit}`)]);
  await member.start();
  await using client = createClient({ endpoints: member.endpoint });
  const users = ["root", "single", "pair", "watcher", "reader", "writer"];
  for (const name of users) {
    await client.auth.users.add(name, { password: name });
    await client.auth.users.grant(name, "root");
  }
  for (let n = 0; n < 40; n++) await client.put(`list/${n}`, "v");
  await client.auth.enable();
  const raw = rawClient(member.endpoint);
  for (const name of users)
    tokens[name] = { metadata: { token: (await raw.authenticate({ name, password: name })).token } };
  raw.close();
});
afterAll(() => member.dispose());

async function delayedCalls(user: string): Promise<number | undefined> {
  await using root = createClient({
    endpoints: member.endpoint,
    auth: { token: tokens["root"]?.metadata.token ?? "" },
  });
  return (await root.raw.clients?.clientLoad({}))?.clients.find((one) => one.user === user)?.total?.delayed;
}

it("cancels only the watch that exceeds the limit, and frees a place when a watch ends in any way", async () => {
  const client = connect();
  const stream = client.watch(tokens["watcher"]);
  const create = (on = stream, more = {}) => {
    on.send({ requestUnion: { $case: "createRequest", value: { key, ...more } } });
    return on.next();
  };
  expect(await create(stream, { rangeEnd: Buffer.from("a") })).toMatchObject({ canceled: true });
  expect([await create(), await create()]).toMatchObject([{ canceled: false }, { canceled: false }]);
  expect(await create()).toMatchObject({ created: true, canceled: true, cancelReason: tooMany, watchId: -1n });
  await client.put({ key }, tokens["root"]);
  expect((await stream.take(2)).map(({ events }) => events.length)).toEqual([1, 1]);
  stream.send({ requestUnion: { $case: "cancelRequest", value: { watchId: 0n } } });
  await stream.next();
  expect(await create()).toMatchObject({ canceled: false });
  stream.cancel();
  const other = client.watch(tokens["watcher"]);
  await expect.poll(async () => (await create(other)).canceled).toBe(false);
  expect(await create(other)).toMatchObject({ canceled: false });
  other.cancel();
});

it("refuses a further connection with etcd's error, applies nothing, and still serves its other calls", async () => {
  const [first, second] = [connect(), connect()];
  const as = tokens["single"];
  const { ID } = await first.leaseGrant({ TTL: 60n }, as);
  await expect(second.put({ key: Buffer.from("refused") }, as)).rejects.toMatchObject({
    code: Code.UNKNOWN,
    details: tooMany,
  });
  const { count, header } = await first.range({ key: Buffer.from("refused") }, as);
  expect(count).toBe(0n);
  const renewals = second.leaseKeepAlive(as);
  renewals.send({ ID });
  expect(await renewals.next()).toMatchObject({ TTL: 60n });
  renewals.cancel();
  await Promise.all([
    second.leaseRevoke({ ID }, as),
    second.compact({ revision: header?.revision ?? 0n }, as),
    second.alarm({}, as),
    second.status({}, as),
    second.memberList({}, as),
  ]);
  expect(await delayedCalls("single")).toBe(1);
});

it("makes litectl say why its watch does not start, and starts the watch once a connection is free", async () => {
  const [first, second] = [rawClient(member.endpoint), rawClient(member.endpoint)];
  onTestFinished(first.close);
  onTestFinished(second.close);
  for (const client of [first, second]) await client.range({ key }, tokens["pair"]);
  const args = [...litectl.args, "watch", "waited", "--user=pair:pair", `--endpoints=${member.endpoint}`];
  const child = spawn(litectl.command, args, { env: { ...process.env, XDG_CONFIG_HOME: "/dev/null" } });
  onTestFinished(() => void child.kill("SIGKILL"));
  const output = { stdout: "", stderr: "" };
  for (const name of ["stdout", "stderr"] as const) child[name].on("data", (chunk) => (output[name] += chunk));
  await expect.poll(() => output.stderr).toContain(`${member.endpoint}: ${tooMany}`);
  for (const client of [first, second]) client.close();
  const root = connect();
  await expect
    .poll(() => root.put({ key: Buffer.from("waited") }, tokens["root"]).then(() => output.stdout))
    .toContain("PUT\nwaited\n");
  expect(output.stderr.trimEnd().split("\n")).toHaveLength(1);
});

it("delays a write before it is proposed", async () => {
  const client = connect();
  await client.put({ key, value: Buffer.alloc(1000) }, tokens["writer"]);
  // The call fails when the test closes the client.
  client.put({ key: Buffer.from("delayed") }, tokens["writer"]).catch(() => undefined);
  await expect.poll(() => delayedCalls("writer")).toBe(1);
  expect((await client.range({ key: Buffer.from("delayed") }, tokens["writer"])).count).toBe(0n);
});

it("delays a streamed range between its messages, but not a health check", async () => {
  const stream = connect().rangeStream({ key: Buffer.from("list/"), rangeEnd: Buffer.from("list0") }, tokens["reader"]);
  expect((await stream.next()).rangeResponse?.kvs).toHaveLength(10);
  await expect.poll(() => delayedCalls("reader")).toBe(1);
  await connect().range({ key: Buffer.from("health") }, tokens["reader"]);
  expect([stream.isOpen, await delayedCalls("reader")]).toEqual([true, 1]);
  stream.cancel();
});

it.each([
  ["--max-client-watches=1,2", "has two defaults"],
  ["--max-client-watches=a=1,a=2", 'has two values for "a"'],
  ["--max-client-watches=::1=1,[0::1]=2", 'has two values for "::1"'],
  ["--max-client-watches=5,Acme,Inc.=1", "write a comma in a name as \\,"],
  ["--max-client-watches=Doe,John=1", "write a comma in a name as \\,"],
  ...[
    "10.0.0.0/8",
    "10.0.0.0/255.0.0.0",
    "10.0.0.1-10.0.0.9",
    "10.0.0.*",
    "10.*",
    "10.0.0.7:2379",
    "[10.0.0.7]",
    "010.000.000.007",
    "http://10.0.0.7",
    "fd00::/8",
    "[::1/128]",
    "fd00::1-fd00::9",
    "fd00::*",
    "[::1]:2379",
    "https://[::1]",
  ].map((name) => [`--max-client-watches=${name}=1`, "is not a single IP address"]),
  ["--max-client-watches=1,", "contains an empty item"],
  ["--max-client-watches==1", "lacks a user name"],
  ["--max-client-watches=ada", "must be an integer"],
  ["--max-client-watches=-1", "must be an integer"],
  ["--max-client-read-rate=ci=10MB", "10 MB is 10000000"],
  ["--access-log=stdout", "use /dev/stdout"],
  ["--access-log=-", "use /dev/stdout, or ./- for a file"],
  ["--access-log-requests=all", "requires --access-log"],
  ["--access-log=/a --log-outputs=/b/../a", "must not be a file of --log-outputs"],
])("refuses %s", (flag, message) => {
  const parsed = parseConfig({ argv: flag.split(" "), env: {}, readFile: () => "" });
  expect(parsed).toMatchObject({ kind: "error", message: expect.stringContaining(message) });
});

it("reads names with commas, backslashes, slashes and colons", () => {
  const argv = [
    "--max-client-watches",
    String.raw`5,Acme\, Inc.=1,CORP\ada=2,team/7=3,job:8=4,fd00::1:2=6,10.0.0.7.example=7`,
  ];
  const users = new Map(
    Object.entries({ "Acme, Inc.": 1, "CORP\\ada": 2, "team/7": 3, "job:8": 4, "fd00::1:2": 6, "10.0.0.7.example": 7 }),
  );
  const parsed = parseConfig({ argv, env: {}, readFile: () => "" });
  expect(parsed).toMatchObject({ config: { clientLimits: { watches: { max: 5, users } } } });
});

it("needs no escape for the commas of a name in a config file's list", () => {
  const file = String.raw`max-client-watches: ["5,x=4,y=6", "Doe, John=2", 'a\,b=3']`;
  const users = new Map(Object.entries({ x: 4, y: 6, "Doe, John": 2, "a,b": 3 }));
  const parsed = parseConfig({ argv: ["--config-file=f"], env: {}, readFile: () => file });
  expect(parsed).toMatchObject({ config: { clientLimits: { watches: { max: 5, users } } } });
});
