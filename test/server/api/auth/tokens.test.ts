/** Simple tokens: issuing, expiry, invalidation, and how calls carry them. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { AuthUserAddRequest } from "../../../../proto/gen/etcd/rpc.js";
import { Command } from "../../../../proto/gen/internal/command.js";
import { status } from "../../../../proto/status.js";
import { systemClock } from "../../../../src/runtime/clock.js";
import type { CallContext } from "../../../../src/serving/grpc/handler-types.js";
import { type ApiFixture, useFixtures } from "../fixture.js";
import { like } from "../wire.js";

const ttlMs = 1000;
let nowMs = 0;
const clock = { ...systemClock, monotonicMs: () => nowMs };
const openFixture = useFixtures(afterEach);
let fixture: ApiFixture;

beforeEach(async () => {
  nowMs = 5_000_000;
  fixture = openFixture({ tokenTtlMs: ttlMs, clock });
  const { auth } = fixture.services;
  for (const name of ["root", "alice"]) {
    await auth.userAdd(AuthUserAddRequest.create({ name, password: `${name}'s secret` }), fixture.context());
  }
  await auth.userGrantRole({ user: "root", role: "root" }, fixture.context());
  await auth.authEnable({}, fixture.context());
});

async function login(name: string, password = `${name}'s secret`): Promise<string> {
  return (await fixture.services.auth.authenticate({ name, password }, fixture.context())).token;
}

/** Makes a read-only call that requires an authenticated user. */
function use(token: string | undefined, metadata?: Readonly<Record<string, string>>): Promise<unknown> {
  const context: CallContext = fixture.context(undefined, token);
  const more = new Map(Object.entries(metadata ?? {}).map(([key, value]) => [key, [value]]));
  return fixture.services.cluster.memberList(
    { linearizable: false },
    { ...context, metadata: metadata === undefined ? context.metadata : more },
  );
}

const refused = like(status.InvalidAuthToken);

describe("a simple token", () => {
  it("consists of 16 letters and the index of the Raft entry that issued it", async () => {
    const token = await login("alice");
    expect(token).toMatch(/^[A-Za-z]{16}\.\d+$/);
    expect(token.split(".")[1]).toBe(String(fixture.state.reader.appliedIndex()));
    expect(await login("alice")).not.toBe(token);
    await use(token);
  });

  it("stays valid while it is used within its TTL, and expires otherwise", async () => {
    const token = await login("alice");
    for (let uses = 0; uses < 5; uses += 1) {
      nowMs += ttlMs - 1;
      await use(token);
    }
    nowMs += ttlMs;
    await expect(use(token)).rejects.toMatchObject(refused);
    nowMs -= ttlMs;
    await expect(use(token)).rejects.toMatchObject(refused);
  });

  it("is purged after expiry when the next token is issued", async () => {
    const tokens = [await login("alice"), await login("alice"), await login("alice")];
    nowMs += ttlMs - 1;
    await use(tokens[1]);
    nowMs += 1;
    await login("alice");
    expect(fixture.tokens.count).toBe(2);
  });

  it("is invalidated by a password change of its user only", async () => {
    const [root, alice] = [await login("root"), await login("alice")];
    const change = { name: "alice", password: "new", hashedPassword: "" };
    await fixture.services.auth.userChangePassword(change, fixture.context(undefined, root));
    await expect(use(alice)).rejects.toMatchObject(refused);
    await use(root);
    await expect(login("alice")).rejects.toMatchObject(like(status.AuthFailed));
    await use(await login("alice", "new"));
  });

  it("is invalidated when its user is deleted, even if the name is reused", async () => {
    const [root, alice] = [await login("root"), await login("alice")];
    const asRoot = fixture.context(undefined, root);
    await fixture.services.auth.userDelete({ name: "alice" }, asRoot);
    await fixture.services.auth.userAdd(AuthUserAddRequest.create({ name: "alice", password: "other" }), asRoot);
    await expect(use(alice)).rejects.toMatchObject(refused);
  });

  it("is invalidated when authentication is disabled, even if it is enabled again", async () => {
    const root = await login("root");
    await fixture.services.auth.authDisable({}, fixture.context(undefined, root));
    await use("anything goes");
    await fixture.services.auth.authEnable({}, fixture.context());
    await expect(use(root)).rejects.toMatchObject(refused);
  });

  it("is invalidated by a snapshot restore, since its user may have changed", async () => {
    const alice = await login("alice");
    fixture.tokens.restored();
    await expect(use(alice)).rejects.toMatchObject(refused);
  });

  it("is rejected unless both the letters and the index match", async () => {
    const token = await login("alice");
    const [letters = "", index = ""] = token.split(".");
    const other = letters.replace(/^./, (letter) => (letter === "a" ? "b" : "a"));
    const guesses = [`${other}.${index}`, `${letters}.${Number(index) - 1}`, letters, `.${index}`, "", "a.b.c"];
    for (const guess of [...guesses, `${token}.`, ` ${token}`, `${letters}.0${"0".repeat(20)}${index}`]) {
      await expect(use(guess), guess).rejects.toMatchObject(refused);
    }
    await use(token);
  });

  it("from an entry that this member has not applied is rejected after one read barrier", async () => {
    const { barriers } = fixture.replica;
    await expect(use("AbCdEfGhIjKlMnOp.999999999")).rejects.toMatchObject(refused);
    expect(fixture.replica.barriers).toBe(barriers + 1);
  });
});

describe("the token in a call's metadata", () => {
  it.each([
    ["is accepted in the token field", (token: string) => ({ token })],
    ["is accepted in the authorization field", (token: string) => ({ authorization: token })],
    [
      "is accepted with a Bearer prefix in the authorization field",
      (token: string) => ({ authorization: `Bearer ${token}` }),
    ],
    ["is accepted with a Bearer prefix in the token field", (token: string) => ({ token: `Bearer ${token}` })],
    ["is taken from the token field if both fields are set", (token: string) => ({ token, authorization: "garbage" })],
  ])("%s", async (_how, metadata) => {
    await use(undefined, metadata(await login("alice")));
  });

  it("is required, or else the call fails with UserEmpty", async () => {
    await expect(use(undefined)).rejects.toMatchObject(like(status.UserEmpty));
    await expect(use(undefined, { Token: "x" })).rejects.toMatchObject(like(status.UserEmpty));
  });

  it("is rejected if the token field is invalid, even if the authorization field is valid", async () => {
    const metadata = { token: "garbage", authorization: await login("alice") };
    await expect(use(undefined, metadata)).rejects.toMatchObject(refused);
  });
});

/** Makes a call as a client with a certificate for `certificateName`. */
function callWithCertificate(
  certificateName: string,
  metadata: Readonly<Record<string, string>> = {},
): Promise<unknown> {
  const entries = Object.entries(metadata).map(([key, value]): [string, string[]] => [key, [value]]);
  const context = { ...fixture.context(), certificateName, metadata: new Map(entries) };
  return fixture.services.auth.userGet({ name: "alice" }, context);
}

describe("a caller with a certificate", () => {
  it("is authenticated as the certificate's common name", async () => {
    await callWithCertificate("alice");
    await callWithCertificate("root");
    await expect(callWithCertificate("bob")).rejects.toMatchObject(like(status.UserNotFound));
    await expect(callWithCertificate("")).rejects.toMatchObject(like(status.UserEmpty));
  });

  it("is authenticated by its token instead, if it sends one", async () => {
    await fixture.services.auth.userAdd(
      AuthUserAddRequest.create({ name: "bob", password: "b" }),
      fixture.context(undefined, await login("root")),
    );
    await callWithCertificate("bob", { token: await login("alice") });
    await expect(callWithCertificate("root", { token: "garbage" })).rejects.toMatchObject(refused);
  });

  it("is unauthenticated behind the gateway, since the certificate is the gateway's", async () => {
    await expect(callWithCertificate("root", { "grpcgateway-accept": "*/*" })).rejects.toMatchObject(
      like(status.UserEmpty),
    );
  });
});

describe("the Raft log", () => {
  it("contains no password and no token", async () => {
    const token = await login("alice");
    await fixture.services.auth.userChangePassword(
      { name: "alice", password: "alice's next secret", hashedPassword: "" },
      fixture.context(undefined, await login("root")),
    );
    const log = Buffer.concat(
      fixture.replica.proposed.map((body) => Command.encode({ ...Command.create(), body }).finish()),
    ).toString("latin1");
    expect(log).toContain("alice");
    for (const secret of ["secret", token, token.slice(0, 16)]) expect(log).not.toContain(secret);
  });
});

describe("a login", () => {
  it("fails with the same error for an unknown user and for a wrong password", async () => {
    await expect(login("mallory")).rejects.toMatchObject(like(status.AuthFailed));
    await expect(login("alice", "wrong")).rejects.toMatchObject(like(status.AuthFailed));
    await expect(login("alice", "")).rejects.toMatchObject(like(status.AuthFailed));
  });

  it("checks the password again if the auth store changed meanwhile, and rejects the old password", async () => {
    const root = fixture.context(undefined, await login("root"));
    const { passwords } = fixture;
    const matches = passwords.matches.bind(passwords);
    let checks = 0;
    passwords.matches = async (...args) => {
      const isMatch = await matches(...args);
      checks += 1;
      const change = { name: "alice", password: "new", hashedPassword: "" };
      if (checks === 1) await fixture.services.auth.userChangePassword(change, root);
      return isMatch;
    };
    await expect(login("alice")).rejects.toMatchObject(like(status.AuthFailed));
    expect(checks).toBe(2);
  });
});
