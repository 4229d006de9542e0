/** Without authentication, the JSON gateway counts, limits and logs a client by its certificate's name, as gRPC does. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:http2";
import { Agent, request } from "node:https";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { TestCa } from "../../support/certificates.js";
import { Member, residentLitecd } from "../../support/member.js";

const body = JSON.stringify({ key: "aw==" });
const headers = { "user-agent": "script" };

it.each([
  [["--client-cert-auth"], "app", 500],
  [[], "", 200],
])("with the flags %j, the client is %j", async (flags, user, secondStatus) => {
  const ca = await TestCa.create("gateway");
  onTestFinished(() => ca.remove());
  const [server, app] = [await ca.issue(), await ca.issue({ commonName: "app" })];
  const log = join(ca.caFile, "../access.log");
  const files = [`--cert-file=${server.certFile}`, `--key-file=${server.keyFile}`, `--trusted-ca-file=${ca.caFile}`];
  const limits = ["--max-client-connections=app=1", `--access-log=${log}`];
  const member = await Member.create(residentLitecd, [...files, ...limits, ...flags], "https");
  onTestFinished(() => member.dispose());
  await member.start();
  const url = `https://${member.endpoint}`;
  const tls = { ca: readFileSync(ca.caFile), cert: readFileSync(app.certFile), key: readFileSync(app.keyFile) };

  const session = connect(url, tls);
  onTestFinished(() => session.close());
  const stream = session.request({ ":method": "POST", ":path": "/v3/kv/put", ...headers }).end(body);
  expect((await once(stream.resume(), "response"))[0][":status"]).toBe(200);
  // A gRPC client would be disconnected at the fourth ping.
  for (let n = 0; n < 6; n++) expect(await new Promise((resolve) => session.ping(resolve))).toBeNull();
  const agent = new Agent({ ...tls, keepAlive: true });
  onTestFinished(() => agent.destroy());
  const [response] = await once(request(`${url}/v3/kv/put`, { method: "POST", agent, headers }).end(body), "response");
  expect(response.resume().statusCode).toBe(secondStatus);

  await using client = createClient({ endpoints: url, tls });
  const { clients } = await client.raw.clients.clientLoad({});
  expect(clients.filter(({ userAgent }) => !userAgent.includes("litecd"))).toMatchObject([
    { user, userAgent: "script", connections: 2, total: { calls: 2, connects: 2 } },
  ]);
  const logged = () => readFileSync(log, "utf8").match(/"user":"\w*"/g);
  await expect.poll(logged, { timeout: 30_000 }).toEqual([`"user":"${user}"`, `"user":"${user}"`]);
});
