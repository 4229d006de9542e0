/** Tests that `copy` and `move` transfer keys intact and overwrite nothing unless requested. */
import { expect, it } from "vitest";
import { onServers, succeeded } from "./on-servers.js";

onServers((server) => {
  const { run, pairs } = server;
  it("copies and moves a key or a prefix with values and leases", async () => {
    await using lease = await server.client.leases.grant(60);
    await server.client.put("a/1", "one", { lease });
    await server.client.put("a/2", "two");
    await expect(run("copy", "a/1", "b")).resolves.toEqual(succeeded("Copied 1 key\n"));
    await expect(run("copy", "--prefix", "a/", "c/", "--no-leases")).resolves.toEqual(succeeded("Copied 2 keys\n"));
    await expect(run("move", "--prefix", "a/", "d/")).resolves.toEqual(succeeded("Moved 2 keys\n"));
    expect(await pairs()).toEqual(["b=one", "c/1=one", "c/2=two", "d/1=one", "d/2=two"]);
    const leases = (await server.client.list({ all: true })).kvs.map((pair) => pair.lease);
    expect(leases).toEqual([lease.id, undefined, undefined, lease.id, undefined]);
  });

  it.each(["copy", "move"])(
    "%s writes nothing if a key would be overwritten, unless --overwrite is set",
    async (command) => {
      await server.client.put("a/1", "one");
      await server.client.put("a/2", "two");
      await server.client.put("b/1", "one");
      await server.client.put("b/2", "theirs");
      const before = await pairs();
      const refused = {
        exitCode: 1,
        stdout: "",
        stderr: expect.stringContaining('"b/2" already exists and differs'),
      };
      await expect(run(command, "--prefix", "a/", "b/")).resolves.toEqual(refused);
      await expect(run(command, "a/2", "b/2")).resolves.toEqual(refused);
      const dryRun = await run(command, "--prefix", "a/", "b/", "--overwrite", "--dry-run");
      expect(dryRun).toEqual(succeeded(`Would ${command} 2 keys (replaced: 1; unchanged: 1)\n`));
      expect(await pairs()).toEqual(before);
      await expect(run(command, "--prefix", "a/", "b/", "--overwrite")).resolves.toMatchObject({ exitCode: 0 });
      const after = ["b/1=one", "b/2=two"];
      expect(await pairs()).toEqual(command === "move" ? after : ["a/1=one", "a/2=two", ...after]);
    },
  );

  it("resumes an interrupted run that needs several transactions", async () => {
    const names = Array.from({ length: 150 }, (_, at) => `${1_000 + at}`);
    await Promise.all(names.map((name) => server.client.put(`from/${name}`, name)));
    await server.client.put("to/1000", "1000");
    await server.client.delete("from/1001");
    await server.client.put("to/1001", "1001");
    await expect(run("copy", "--prefix", "from/", "to/", "-w", "json")).resolves.toEqual(
      succeeded('{"copied":149,"replaced":0,"unchanged":1}\n'),
    );
    await expect(run("move", "--prefix", "from/", "to/", "-w", "json")).resolves.toEqual(
      succeeded('{"moved":149,"replaced":0,"unchanged":149}\n'),
    );
    expect(await pairs()).toEqual(names.map((name) => `to/${name}=${name}`));
  });

  it("handles values that nearly fill the request size limit", async () => {
    const whole = "x".repeat(1.5 * 1024 * 1024 - 30);
    await server.client.put("a/1", whole);
    await server.client.put("a/2", "small");
    await expect(run("move", "--prefix", "a/", "b/")).resolves.toEqual(succeeded("Moved 2 keys\n"));
    await expect(run("copy", "b/1", "c/1")).resolves.toEqual(succeeded("Copied 1 key\n"));
    await server.client.put("c/1", "theirs");
    const refused = { exitCode: 1, stderr: expect.stringContaining('"c/1" already exists') as string };
    await expect(run("move", "b/1", "c/1")).resolves.toMatchObject(refused);
    expect(await pairs()).toEqual([`b/1=${whole}`, "b/2=small", "c/1=theirs"]);
  });

  it("keeps the trailing slash of a prefix, and refuses a source prefix that would match its neighbours", async () => {
    await server.client.put("dev/host", "pg");
    await expect(run("copy", "--prefix", "dev/", "old-")).resolves.toEqual(succeeded("Copied 1 key\n"));
    await expect(run("copy", "--prefix", "dev/", "tést")).resolves.toEqual(succeeded("Copied 1 key\n"));
    await expect(run("move", "--prefix", "dev/", "qa")).resolves.toEqual(succeeded("Moved 1 key\n"));
    expect(await pairs()).toEqual(["old-host=pg", "qa/host=pg", "tést/host=pg"]);
    for (const command of ["copy", "move"]) {
      for (const to of ["prod", "prod/"]) {
        const stderr = expect.stringContaining("use qa/ prod/");
        expect(await run(command, "--prefix", "qa", to)).toMatchObject({ exitCode: 128, stderr });
      }
    }
  });

  it("rejects prefixes that overlap so that a key would be transferred twice", async () => {
    await server.client.put("a/a/a/1", "x");
    for (const [from = "", to = "", advice = ""] of [
      ["a", "ab", "must end in a separator"],
      ["a/", "a/b", "choose a destination outside"],
      ["a", "a/b", "must end in a separator"],
      ["", "b", "cannot be empty"],
    ]) {
      const stderr = expect.stringContaining(advice);
      expect(await run("copy", "--prefix", from, to)).toMatchObject({ exitCode: 128, stderr });
    }
    const { exitCode, stderr } = await run("move", "--prefix", "a/a/", "a/", "--overwrite");
    expect([exitCode, stderr]).toEqual([
      1,
      'Error: "a/a/a/1" would become "a/a/1", which also starts with the source prefix "a/a/"\n',
    ]);
    expect(await pairs()).toEqual(["a/a/a/1=x"]);
  });

  it("suggests --prefix if the key does not exist but is a prefix of other keys", async () => {
    await server.client.put("a/1", "x");
    const stderr = 'Error: key "a/" not found; use --prefix to select the 1 key with this prefix\n';
    await expect(run("copy", "a/", "b/")).resolves.toEqual({ exitCode: 1, stdout: "", stderr });
    await expect(run("copy", "c", "b")).resolves.toMatchObject({ stderr: 'Error: key "c" not found\n' });
  });

  it("treats 'move ID' as move-leader, as etcdctl does", async () => {
    const { stderr } = await run("move", "deadbeef");
    expect(stderr).toBe((await run("move-leader", "deadbeef")).stderr);
    expect(stderr).toContain("etcdserver: bad leader transferee");
  });
});
