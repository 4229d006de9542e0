/**
 * Keeps the certificates of a deleted user from opening a later account of the same name. Before such a user is added, the recorded
 * certificates for the name are revoked, and the account gets a random id. A certificate without a record, as from offline signing, must
 * then contain that id. No clock is involved.
 */
import { randomBytes } from "node:crypto";
import { status, WireError } from "../../../proto/status.js";
import { Mutex } from "../../base/async/mutex.js";
import { writeAtomically } from "../../base/files/atomic-write.js";
import { isSystemError } from "../../base/go/system-errors.js";
import { accountsFilePath } from "../../certificates/ca-file.js";
import type { AccountHooks } from "../api/auth/guard.js";
import type { Replica, WaitOptions } from "../replica/types.js";
import type { OpenConnections } from "./open-connections.js";
import type { TrustDocument } from "./trust-document.js";
import type { TrustStore } from "./trust-store.js";

export interface AccountsOptions {
  readonly replica: Replica;
  readonly store: TrustStore;
  readonly dataDir: string;
  readonly clients: OpenConnections;
  /** Closes the connections that the current trust document rejects. */
  readonly sweep: () => void;
}

/** Beyond this number of deleted users, the oldest are forgotten, and every new account gets an id. */
const deletedMax = 1000;

export class Accounts implements AccountHooks {
  readonly #options: AccountsOptions;
  readonly #saving = new Mutex();
  #saved: TrustDocument | undefined;
  #sweptRevision = 0;

  constructor(options: AccountsOptions) {
    this.#options = options;
  }

  async beforeAdd(user: string, wait: WaitOptions): Promise<void> {
    const { replica, store } = this.#options;
    await store.change((document) => {
      // If the command were proposed, a concurrent deletion could let it succeed.
      if (replica.state.auth().user(user) !== undefined) throw new WireError(status.UserAlreadyExist);
      return withNewAccount(document, user);
    }, wait);
    await this.save();
  }

  async beforeDelete(user: string, wait: WaitOptions): Promise<void> {
    const { replica, store } = this.#options;
    await store.change((document) => {
      const [auth, { accounts = [], listsAllDeleted }] = [replica.state.auth(), document];
      if (auth.user(user) === undefined) throw new WireError(status.UserNotFound);
      const deleted = accounts.filter((account) => auth.user(account.user) === undefined);
      const forgotten = new Set(deleted.slice(0, -deletedMax));
      const added = accounts.some((account) => account.user === user) ? [] : [{ user }];
      const listed = [...accounts.filter((account) => !forgotten.has(account)), ...added];
      return { ...document, accounts: listed, listsAllDeleted: listsAllDeleted && forgotten.size === 0 };
    }, wait);
  }

  /** The periodic sweep alone would leave an open connection a moment to use the new account. */
  isCutOff(remote: string): boolean {
    const { replica, sweep, clients } = this.#options;
    const { revision } = replica.state.auth();
    if (revision !== this.#sweptRevision) sweep();
    this.#sweptRevision = revision;
    return clients.isClosing(remote);
  }

  /** Copies the ids to the data directory, for offline signing. After a disk error, the next call tries again. */
  save(): Promise<void> {
    return this.#saving.run(async () => {
      const document = this.#options.store.local();
      if (document === this.#saved) return;
      const [text, before] = [document, this.#saved].map((one) => JSON.stringify(one?.accounts ?? []));
      try {
        const path = accountsFilePath(this.#options.dataDir);
        if (text !== before) await writeAtomically(path, ".new", ({ write }) => write(`${text}\n`));
        this.#saved = document;
      } catch (error) {
        if (!isSystemError(error)) throw error;
      }
    });
  }
}

/** Returns the same document if the name is known to be unused. */
export function withNewAccount(document: TrustDocument, user: string): TrustDocument {
  const { accounts = [], listsAllDeleted } = document;
  const others = accounts.filter((account) => account.user !== user);
  const isUsed = others.length < accounts.length || document.certificates.some((record) => record.user === user);
  if (!isUsed && listsAllDeleted === true) return document;
  const certificates = document.certificates.map((one) => (one.user === user ? { ...one, revoked: true } : one));
  return { ...document, certificates, accounts: [...others, { user, id: randomBytes(8).toString("hex") }] };
}
