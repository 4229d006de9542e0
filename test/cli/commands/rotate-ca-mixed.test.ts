/** `cert rotate-ca --finish` with members of an earlier release, which do not check for connected clients. */
import { createSecureServer } from "node:http2";
import { afterAll, expect, it } from "vitest";
import { MemberListResponse } from "../../../proto/gen/etcd/rpc.js";
import { TrustStatusResponse } from "../../../proto/gen/litecd/trust.js";
import { TestCa } from "../../support/certificates.js";
import { listenDuringTest } from "../../support/network/foreign-servers.js";
import { litectl } from "../captured.js";

const ca = await TestCa.create("ca");
afterAll(() => ca.remove());

/** Starts a stub member that refuses to finish if it is upgraded. Adds its URL to `urls`, which is its member list. */
async function startMember(urls: string[], isUpgraded: boolean): Promise<string> {
  const server = createSecureServer(await ca.issue()).on("stream", (stream, headers) => {
    const method = String(headers[":path"]).split("/").at(-1);
    const members = urls.map((url) => ({ clientURLs: [url] }));
    const body =
      method === "MemberList"
        ? MemberListResponse.encode(MemberListResponse.create({ members })).finish()
        : TrustStatusResponse.encode(TrustStatusResponse.create({ checksConnections: isUpgraded })).finish();
    const isRefused = isUpgraded && method === "RotateCa";
    stream.on("error", () => {}).resume();
    stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () =>
      stream.sendTrailers({ "grpc-status": isRefused ? 9 : 0, "grpc-message": "refused" }),
    );
    stream.end(isRefused ? undefined : Buffer.concat([Uint8Array.of(0, 0, 0, 0, body.length), body]));
  });
  const url = `https://${await listenDuringTest(server)}`;
  urls.push(url);
  return url;
}

const finish = (endpoint: string, ...flags: string[]) =>
  litectl(["cert", "rotate-ca", "--finish", "--yes", "--cacert", ca.caFile, "--endpoints", endpoint, ...flags]);

it("is refused by an upgraded member, even if the only endpoint runs an earlier release", async () => {
  const urls: string[] = [];
  const earlier = await startMember(urls, false);
  await startMember(urls, true);
  expect(await finish(earlier)).toMatchObject({ exitCode: 1, stderr: "Error: refused\n" });
  expect(await finish(earlier, "--force")).toMatchObject({ exitCode: 0, stderr: "" });
});

it("needs --force if all members run an earlier release", async () => {
  const url = await startMember([], false);
  expect(await finish(url)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("or pass --force") });
  expect(await finish(url, "--force")).toMatchObject({ exitCode: 0 });
});
