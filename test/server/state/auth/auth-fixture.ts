/** A state fixture that applies commands, including auth commands, on behalf of a caller. */
import type { Auth as AuthCommand } from "../../../../proto/gen/internal/command.js";
import type { Entry } from "../../../../src/server/raft/types.js";
import { anonymousCaller, type Caller } from "../../../../src/server/state/auth/auth-types.js";
import { encodeCommand } from "../../../../src/server/state/command-codec.js";
import type { Applied, CommandBody } from "../../../../src/server/state/types.js";
import { bytes, memberId, StateFixture } from "../state-fixture.js";

type Op = NonNullable<AuthCommand["op"]>;

export const root: Caller = { kind: "user", name: "root", authRevision: 1 };

export class AuthFixture extends StateFixture {
  /** Applies a command as `caller`. Returns `ok` or the error message. */
  as(caller: Caller, body: CommandBody): string {
    const { result } = this.applied(body, caller);
    return result.kind === "failed" ? result.status.message : "ok";
  }

  callEntry(body: CommandBody, caller: Caller, offset = 1): Entry {
    const entry = this.entry(body, offset);
    return { ...entry, data: encodeCommand({ origin: memberId, boot: 1, sequence: entry.index }, body, caller) };
  }

  applied(body: CommandBody, caller: Caller = anonymousCaller): Applied {
    const [applied] = this.state.apply([this.callEntry(body, caller)]);
    if (applied === undefined) throw new Error("nothing was applied");
    return applied;
  }

  auth(op: Op, caller: Caller = anonymousCaller): string {
    return this.as(caller, { $case: "auth", value: { op } });
  }

  /** Returns the credentials of a user at the current auth revision. */
  user(name: string): Caller {
    return { kind: "user", name, authRevision: this.reader.auth().revision };
  }

  addUser(name: string, roles: readonly string[] = []): void {
    this.auth({ $case: "userAdd", value: { name, passwordHash: `hash of ${name}`, noPassword: false } }, root);
    for (const role of roles) this.auth({ $case: "userGrantRole", value: { user: name, role } }, root);
  }

  /** Adds a role with a permission, read-write by default, on the key range [from, to). */
  addRole(name: string, from: string, to: string, permType: 0 | 1 | 2 = 2): void {
    this.auth({ $case: "roleAdd", value: { name } }, root);
    const perm = { permType, key: bytes(from), rangeEnd: bytes(to) };
    this.auth({ $case: "roleGrantPermission", value: { name, perm } }, root);
  }

  /** Adds the users root, alice (with access to [a, c)) and bob (with no permissions), and enables authentication. */
  enable(): void {
    this.addUser("root", ["root"]);
    this.addRole("a", "a", "c");
    this.addUser("alice", ["a"]);
    this.addUser("bob");
    this.auth({ $case: "enable", value: {} });
  }
}
