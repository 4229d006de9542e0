/**
 * Users, roles and mutual TLS, with etcdctl and litectl against litecd and etcd. Every transcript must equal that of etcdctl against etcd.
 */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Authority, type Issued } from "../support/certificates.js";
import { etcdIn, litectl, Member, type Program, residentLitecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { holders, playSecured, securedShows } from "./secured.js";
import { type Exchange, etcdctlIn, Session } from "./session.js";

const [etcd, etcdctl] = [etcdIn(realEtcdDirectory), etcdctlIn(realEtcdDirectory)];

const storyMsMax = 240_000;

/** Rewrites an error that etcd 3.5 leaves unmapped. Later versions and litecd map it, as they do for all other calls. */
function asLater({ errors, ...rest }: Exchange): Exchange {
  const untranslated = "rpc error: code = Unknown desc = auth: permission denied";
  return { ...rest, errors: errors.map((line) => line.replace(untranslated, "etcdserver: permission denied")) };
}

describe("users, roles and client certificates", () => {
  let authority: Authority;
  const certificates = new Map<string, Issued>();
  let original: readonly Exchange[] = [];

  beforeAll(async () => {
    authority = await Authority.create("interop");
    for (const name of holders) certificates.set(name, await authority.issue({ commonName: name }));
    original = await play({ tool: etcdctl, server: etcd });
  }, storyMsMax);

  afterAll(() => authority.remove());

  async function play({ tool, server }: { tool: Program; server: Program }): Promise<readonly Exchange[]> {
    const own = await authority.issue({ commonName: "server" });
    const files = [`--cert-file=${own.certFile}`, `--key-file=${own.keyFile}`, `--trusted-ca-file=${authority.caFile}`];
    await using member = await Member.create(server, [...files, "--client-cert-auth", "--bcrypt-cost=4"], "https");
    await member.start();
    const session = new Session(tool, { endpoint: `https://${member.endpoint}`, directory: member.directory });
    try {
      await playSecured(session, (holder) => session.comeWith(identity(holder)));
      return session.transcript;
    } finally {
      session.close();
    }
  }

  function identity(holder: string): Record<string, string> {
    const shown = certificates.get(holder);
    const own = shown === undefined ? {} : { ETCDCTL_CERT: shown.certFile, ETCDCTL_KEY: shown.keyFile };
    // A login can be slow on a busy machine. Without a certificate the client always times out, so that timeout is short.
    const timeouts = { ETCDCTL_DIAL_TIMEOUT: "60s", ETCDCTL_COMMAND_TIMEOUT: shown === undefined ? "1s" : "60s" };
    return { ETCDCTL_CACERT: authority.caFile, ...own, ...timeouts };
  }

  it("produce the expected output with etcdctl against etcd", () => {
    const told = original.map(({ stdout, errors }) => [stdout, ...errors].join("\n")).join("");
    for (const text of securedShows) expect(told).toContain(text);
  });

  it("produce the same transcript with etcdctl against litecd", { timeout: storyMsMax }, async () => {
    expect(await play({ tool: etcdctl, server: residentLitecd })).toEqual(original.map(asLater));
  });

  it("produce the same transcript with litectl against etcd", { timeout: storyMsMax }, async () => {
    expect(await play({ tool: litectl, server: etcd })).toEqual(original);
  });
});
