/** Authentication by the common name of a client certificate, tested with etcdctl against litecd and a real etcd. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { etcdctl } from "../../cluster/etcdctl.js";
import { type IssuedCertificate, TestCa } from "../../support/certificates.js";
import { onClusterTargets } from "../../support/cluster-targets.js";
import { Member } from "../../support/member.js";

onClusterTargets("Certificate users", ({ program, flags }) => {
  let ca: TestCa;
  const certificates = new Map<string, IssuedCertificate>();

  beforeAll(async () => {
    ca = await TestCa.create("users");
    for (const name of ["root", "alice", "nobody"]) {
      certificates.set(name, await ca.issue({ commonName: name }));
    }
    certificates.set("", await ca.issue());
  });

  afterAll(() => ca.remove());

  async function start(more: readonly string[]): Promise<Member & AsyncDisposable> {
    const server = await ca.issue();
    const files = [`--cert-file=${server.certFile}`, `--key-file=${server.keyFile}`];
    const trust = [`--trusted-ca-file=${ca.caFile}`, "--bcrypt-cost=4"];
    const member = await Member.create(program, [...flags, ...files, ...trust, ...more], "https");
    await member.start();
    return Object.assign(member, { [Symbol.asyncDispose]: () => member.dispose() });
  }

  /** Runs etcdctl with the named certificate and returns its output, or its error. */
  async function runAs(member: Member, name: string, ...args: readonly string[]): Promise<string> {
    const { certFile = "", keyFile = "" } = certificates.get(name) ?? {};
    const tlsArgs = ["--cacert", ca.caFile, "--cert", certFile, "--key", keyFile, "--command-timeout", "10s"];
    const { code, out, problem } = await etcdctl([`https://${member.endpoint}`], ...tlsArgs, ...args);
    return code === 0 ? out : problem;
  }

  async function setUp(member: Member): Promise<void> {
    const steps = [
      ["user", "add", "root", "--no-password"],
      ["user", "grant-role", "root", "root"],
      ["user", "add", "alice", "--no-password"],
      ["user", "add", "bob:secret"],
      ["role", "add", "writer"],
      ["role", "grant-permission", "writer", "readwrite", "a", "b"],
      ["user", "grant-role", "alice", "writer"],
      ["auth", "enable"],
    ];
    for (const step of steps) expect(await runAs(member, "root", ...step)).not.toContain("Error");
  }

  it("are identified by their common name, unless they log in as another user", async () => {
    await using member = await start(["--client-cert-auth"]);
    await setUp(member);
    expect(await runAs(member, "alice", "put", "a1", "1")).toBe("OK\n");
    expect(await runAs(member, "alice", "put", "c1", "1")).toContain("etcdserver: permission denied");
    expect(await runAs(member, "root", "put", "c1", "1")).toBe("OK\n");
    expect(await runAs(member, "root", "user", "list")).toBe("alice\nbob\nroot\n");
    expect(await runAs(member, "alice", "user", "list")).toContain("etcdserver: permission denied");
    expect(await runAs(member, "nobody", "put", "a1", "1")).toContain("etcdserver: permission denied");
    // litecd treats this as no user, and etcd as a user with an empty name. Neither has any permissions.
    expect(await runAs(member, "", "put", "a1", "1")).toMatch(/user name is empty|permission denied/);
    expect(await runAs(member, "root", "--user", "bob:secret", "put", "c1", "1")).toContain("permission denied");
  });

  it("are not recognized without --client-cert-auth, even though a certificate is required", async () => {
    await using member = await start([]);
    await setUp(member);
    for (const name of ["alice", "root"]) {
      expect(await runAs(member, name, "put", "a1", "1")).toContain("etcdserver: user name is empty");
    }
  });
});
