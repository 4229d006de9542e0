/**
 * Users, roles and mutual TLS, with etcdctl and litectl against litecd and etcd. Every transcript must equal that of etcdctl against etcd.
 */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { type IssuedCertificate, TestCa } from "../support/certificates.js";
import { etcdIn, litectl, Member, type Program, residentLitecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { authTlsExpectedOutput, commonNames, runAuthTlsScenario } from "./auth-tls-scenario.js";
import { type Exchange, etcdctlIn, Session } from "./session.js";

const [etcd, etcdctl] = [etcdIn(realEtcdDirectory), etcdctlIn(realEtcdDirectory)];

const scenarioMsMax = 240_000;

/** Rewrites an error that etcd 3.5 leaves unmapped. Later versions and litecd map it, as they do for all other calls. */
function asLaterEtcd({ errors, ...rest }: Exchange): Exchange {
  const untranslated = "rpc error: code = Unknown desc = auth: permission denied";
  return { ...rest, errors: errors.map((line) => line.replace(untranslated, "etcdserver: permission denied")) };
}

describe("users, roles and client certificates", () => {
  let testCa: TestCa;
  const certificates = new Map<string, IssuedCertificate>();
  let reference: readonly Exchange[] = [];

  beforeAll(async () => {
    testCa = await TestCa.create("interop");
    for (const name of commonNames) certificates.set(name, await testCa.issue({ commonName: name }));
    reference = await runScenario({ tool: etcdctl, server: etcd });
  }, scenarioMsMax);

  afterAll(() => testCa.remove());

  async function runScenario({ tool, server }: { tool: Program; server: Program }): Promise<readonly Exchange[]> {
    const own = await testCa.issue({ commonName: "server" });
    const files = [`--cert-file=${own.certFile}`, `--key-file=${own.keyFile}`, `--trusted-ca-file=${testCa.caFile}`];
    await using member = await Member.create(server, [...files, "--client-cert-auth", "--bcrypt-cost=4"], "https");
    await member.start();
    const session = new Session(tool, { endpoint: `https://${member.endpoint}`, directory: member.directory });
    try {
      await runAuthTlsScenario(session, (holder) => session.setEnvironment(identity(holder)));
      return session.transcript;
    } finally {
      session.close();
    }
  }

  function identity(holder: string): Record<string, string> {
    const certificate = certificates.get(holder);
    const own =
      certificate === undefined ? {} : { ETCDCTL_CERT: certificate.certFile, ETCDCTL_KEY: certificate.keyFile };
    // A login can be slow on a busy machine. Without a certificate the client always times out, so that timeout is short.
    const timeouts = { ETCDCTL_DIAL_TIMEOUT: "60s", ETCDCTL_COMMAND_TIMEOUT: certificate === undefined ? "1s" : "60s" };
    return { ETCDCTL_CACERT: testCa.caFile, ...own, ...timeouts };
  }

  it("produce the expected output with etcdctl against etcd", () => {
    const output = reference.map(({ stdout, errors }) => [stdout, ...errors].join("\n")).join("");
    for (const text of authTlsExpectedOutput) expect(output).toContain(text);
  });

  it("produce the same transcript with etcdctl against litecd", { timeout: scenarioMsMax }, async () => {
    expect(await runScenario({ tool: etcdctl, server: residentLitecd })).toEqual(reference.map(asLaterEtcd));
  });

  it("produce the same transcript with litectl against etcd", { timeout: scenarioMsMax }, async () => {
    expect(await runScenario({ tool: litectl, server: etcd })).toEqual(reference);
  });
});
