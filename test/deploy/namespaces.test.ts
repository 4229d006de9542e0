/** The simulated network of test/support/network/namespaces.ts, on which the deployment tests rely. */
import { describe, expect, it } from "vitest";
import { hasNamespaces, Network } from "../support/network/namespaces.js";

describe.skipIf(!hasNamespaces)("a network of namespaces", () => {
  it("connects its machines by name, is isolated from other networks, and ends its commands", async () => {
    await using other = await Network.create();
    const outsider = await other.machine("10.0.0.2", { hosts: { a: "10.0.0.2" } });
    const request = ["bash", "-c", "cat </dev/tcp/a/80"];
    const network = await Network.create();
    const [a, b] = await Promise.all([network.machine("10.0.0.2"), network.machine("10.0.0.3")]);
    const script = "net.createServer((socket) => socket.end(socket.remoteAddress)).listen(80, '0.0.0.0')";
    const server = a.spawn([process.execPath, "-e", script]);
    try {
      network.setHosts({ a: a.address });
      await expect.poll(async () => (await b.run(request)).stdout, { timeout: 30_000 }).toBe("10.0.0.3");
      expect((await outsider.run(request)).stderr).toContain("Connection refused");
    } finally {
      await network[Symbol.asyncDispose]();
    }
    expect(server.child.signalCode).toBe("SIGKILL");
  });
});
