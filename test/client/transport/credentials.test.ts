/** Auth tokens: one login for concurrent calls, replacement of rejected tokens, and no secrets in errors. */
import { inspect } from "node:util";
import { describe, expect, it } from "vitest";
import { EtcdError } from "../../../src/client/index.js";
import { Credentials, type PasswordLogin } from "../../../src/client/transport/auth-tokens.js";

const password = { username: "root", password: "secret" };

/** A fake login function whose calls stay pending until the test grants or rejects them. */
class FakeLogins {
  readonly names: string[] = [];
  private readonly waiting: { resolve: (token: string) => void; reject: (error: unknown) => void }[] = [];

  readonly login: PasswordLogin = ({ name }) => {
    this.names.push(name);
    return new Promise((resolve, reject) => {
      this.waiting.push({ resolve, reject });
    });
  };

  grant(token: string): void {
    for (const { resolve } of this.waiting.splice(0)) resolve(token);
  }

  refuse(error: Error): void {
    for (const { reject } of this.waiting.splice(0)) reject(error);
  }
}

function loginError(code: "AuthFailed" | "AuthNotEnabled"): EtcdError {
  return new EtcdError(code, { code, grpcStatus: 3, outcome: "not-applied" });
}

/** Returns the token as a promise, even if it is available synchronously. */
async function getToken(credentials: Credentials): Promise<string | undefined> {
  return await credentials.token();
}

const unexpectedLogin: PasswordLogin = () => Promise.reject(new Error("unexpected login"));

/** Waits until `times` logins have started. A login starts asynchronously, after the password is resolved. */
async function waitForLogins(logins: FakeLogins, times: number): Promise<void> {
  await expect.poll(() => logins.names.length).toBe(times);
}

async function loggedInWith(token: string): Promise<{ logins: FakeLogins; credentials: Credentials }> {
  const logins = new FakeLogins();
  const credentials = new Credentials(password, logins.login);
  const first = credentials.token();
  await waitForLogins(logins, 1);
  logins.grant(token);
  await first;
  return { logins, credentials };
}

describe("a token whose request got no response", () => {
  it("is replaced once for 50 calls, and the new token is not replaced again immediately", async () => {
    const { logins, credentials } = await loggedInWith("abc.50");
    for (let call = 0; call < 50; call++) void credentials.renew("abc.50");
    const next = getToken(credentials);
    await waitForLogins(logins, 2);
    logins.grant("def.7");
    expect(await next).toBe("def.7");
    await credentials.renew("def.7");
    expect(logins.names).toHaveLength(2);
  });

  it("stays in use while the login hangs, and after it has failed", async () => {
    const { logins, credentials } = await loggedInWith("abc.50");
    void credentials.renew("abc.50");
    expect(await getToken(credentials)).toBe("abc.50");
    logins.refuse(loginError("AuthFailed"));
    await new Promise(setImmediate);
    await credentials.renew("abc.50");
    expect(credentials.token()).toBe("abc.50");
    expect(logins.names).toHaveLength(2);
  });

  it("is kept if it is a JWT, which has no Raft index", async () => {
    const { logins, credentials } = await loggedInWith("head.claims.signature");
    await credentials.renew("head.claims.signature");
    expect(logins.names).toHaveLength(1);
  });
});

describe("a token from a password login", () => {
  it("is fetched on first use, once for 50 concurrent callers", async () => {
    const logins = new FakeLogins();
    const credentials = new Credentials(password, logins.login);
    expect(logins.names).toEqual([]);
    const waiting = Array.from({ length: 50 }, () => getToken(credentials));
    await waitForLogins(logins, 1);
    logins.grant("t1");
    expect(new Set(await Promise.all(waiting))).toEqual(new Set(["t1"]));
    expect(credentials.token()).toBe("t1");
    expect(logins.names).toEqual(["root"]);
  });

  it("is replaced once when 50 calls report it as rejected, before or after the new login", async () => {
    const logins = new FakeLogins();
    const credentials = new Credentials(password, logins.login);
    const first = credentials.token();
    await waitForLogins(logins, 1);
    logins.grant("t1");
    await first;
    const replaced: Promise<string | undefined>[] = [];
    for (let call = 0; call < 25; call++) {
      credentials.drop("t1");
      replaced.push(getToken(credentials));
    }
    await waitForLogins(logins, 2);
    logins.grant("t2");
    await replaced[0];
    for (let call = 0; call < 25; call++) {
      credentials.drop("t1");
      replaced.push(getToken(credentials));
    }
    expect(new Set(await Promise.all(replaced))).toEqual(new Set(["t2"]));
    expect(logins.names).toHaveLength(2);
  });

  it("is fetched again by the next call after a failed login", async () => {
    const logins = new FakeLogins();
    const credentials = new Credentials(password, logins.login);
    const waiting = [getToken(credentials), getToken(credentials)];
    const refused = Promise.allSettled(waiting);
    await waitForLogins(logins, 1);
    logins.refuse(loginError("AuthFailed"));
    expect((await refused).map(({ status }) => status)).toEqual(["rejected", "rejected"]);
    const again = credentials.token();
    await waitForLogins(logins, 2);
    logins.grant("t2");
    expect(await again).toBe("t2");
  });

  it("is undefined while auth is disabled, and is fetched once auth is enabled", async () => {
    const logins = new FakeLogins();
    const credentials = new Credentials(password, logins.login);
    const first = credentials.token();
    await waitForLogins(logins, 1);
    logins.refuse(loginError("AuthNotEnabled"));
    expect(await first).toBeUndefined();
    expect(credentials.token()).toBeUndefined();
    expect(logins.names).toHaveLength(1);
    credentials.drop(undefined);
    const second = credentials.token();
    await waitForLogins(logins, 2);
    logins.grant("t1");
    expect(await second).toBe("t1");
  });
});

describe("credential providers", () => {
  it("calls a password provider for every login", async () => {
    const passwords = ["old", "new"];
    const used: string[] = [];
    const login: PasswordLogin = async (sent) => {
      used.push(sent.password);
      return `t${used.length}`;
    };
    const provider = async (): Promise<string> => passwords.shift() ?? "none";
    const credentials = new Credentials({ username: "root", password: provider }, login);
    expect(await credentials.token()).toBe("t1");
    credentials.drop("t1");
    expect(await credentials.token()).toBe("t2");
    expect(used).toEqual(["old", "new"]);
  });

  it("uses a token provider without a login, and cannot refresh a fixed token", async () => {
    const tokens = ["a", "b"];
    const changing = new Credentials({ token: () => tokens.shift() ?? "" }, unexpectedLogin);
    expect(await changing.token()).toBe("a");
    changing.drop("a");
    expect(await changing.token()).toBe("b");
    expect(changing.canRefresh).toBe(true);
    expect(new Credentials({ token: "fixed" }, unexpectedLogin).canRefresh).toBe(false);
    expect(new Credentials(undefined, unexpectedLogin).token()).toBeUndefined();
  });

  it("reports a provider that throws as CredentialsFailed", async () => {
    const vault = new Error("the vault is sealed");
    const credentials = new Credentials({ token: () => Promise.reject(vault) }, () => Promise.reject(new Error("no")));
    await expect(credentials.token()).rejects.toMatchObject({
      name: "EtcdError",
      code: "CredentialsFailed",
      outcome: "not-applied",
      cause: vault,
    });
  });

  it("does not include the password in a login error", async () => {
    const credentials = new Credentials({ username: "root", password: "hunter2" }, () =>
      Promise.reject(loginError("AuthFailed")),
    );
    const error = await Promise.resolve(credentials.token()).catch((cause: unknown) => cause);
    expect(inspect(error, { depth: 10, showHidden: true })).not.toContain("hunter2");
  });
});
