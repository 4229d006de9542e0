/** etcdctl usage scenarios, which either CLI can run against any empty server. */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import type { Session } from "./session.js";

export interface Scenario {
  readonly name: string;
  /** Strings that every valid transcript of the scenario contains. */
  readonly expectedOutput: readonly string[];
  run(session: Session, directory: string): Promise<void>;
}

const keys: Scenario = {
  name: "put, get and del",
  expectedOutput: ["bravo", "OK", '"kvs":[{"key":"YQ=="'],
  async run(session) {
    await session.run(["put", "a", "alpha"]);
    await session.run(["put", "a", "again", "--prev-kv"]);
    await session.run(["put", "b"], "bravo");
    for (const key of ["dir/1", "dir/2", "dir/3"]) await session.run(["put", key, `value of ${key}`]);
    await session.run(["get", "a"]);
    await session.run(["get", "a", "--rev=2"]);
    await session.run(["get", "a", "-w", "json"]);
    await session.run(["get", "a", "-w", "fields"]);
    await session.run(["get", "dir/", "--prefix", "--limit=2"]);
    await session.run(["get", "dir/", "--prefix", "--order=DESCEND", "--sort-by=MODIFY", "--keys-only"]);
    await session.run(["get", "a", "dir/2", "--print-value-only"]);
    await session.run(["get", "b", "--from-key", "--count-only", "--write-out=fields"]);
    await session.run(["get", "b", "--consistency=s", "--hex"]);
    await session.run(["get", "nothing"]);
    await session.run(["put", "b", "--ignore-value", "--ignore-lease"]);
    await session.run(["del", "dir/1", "dir/3", "--prev-kv"]);
    await session.run(["del", "nothing"]);
    await session.run(["del", "", "--prefix", "-w", "json"]);
    await session.run(["get", "", "--prefix", "-w", "json"]);
  },
};

const transactions: Scenario = {
  name: "txn",
  expectedOutput: ["SUCCESS", "FAILURE", '"succeeded":true'],
  async run(session) {
    await session.run(["put", "stock", "3"]);
    const sale = 'value("stock") = "3"\nversion("stock") > "0"\n\nput stock 2\nput sold 1\n\nget stock\n\n';
    await session.run(["txn"], sale);
    await session.run(["txn"], sale);
    await session.run(
      ["txn", "-w", "json"],
      'create("fresh") = "0"\n\nput fresh yes\nget stock\ndel sold\n\nget fresh\n\n',
    );
    await session.run(["txn"], 'mod("stock") < "9"\n\nget "" --prefix\n\n\n');
    await session.run(["txn"], "\nput twice 1\nput twice 2\n\n\n");
    await session.run(["get", "", "--prefix"]);
  },
};

const watching: Scenario = {
  name: "watch",
  expectedOutput: ["PUT\nw/1\none\nPUT\nw/2\ntwo\nDELETE\nw/1\n", "w/1\none\nw/1\nmore"],
  async run(session) {
    const all = session.start(["watch", "w/", "--prefix", "--rev=2"]);
    const deletes = session.start(["watch", "w/1", "--rev=1", "--prev-kv"]);
    await session.run(["put", "w/1", "one"]);
    await session.run(["put", "w/2", "two"]);
    await session.run(["del", "w/1"]);
    await all.waitForOutput("DELETE\nw/1\n");
    await deletes.waitForOutput("DELETE\nw/1\none\n");
    await session.run(["put", "w/1", "one"]);
    await session.run(["put", "w/1", "more"]);
    await all.waitForOutput("PUT\nw/1\nmore\n");
    await deletes.waitForOutput("w/1\none\nw/1\nmore\n");
    await session.run(["txn"], "\nput w/3 three\nput w/4 four\n\n\n");
    await all.waitForOutput("PUT\nw/4\nfour\n");
    await session.end(all, "SIGINT");
    await session.end(deletes, "SIGINT");
    const past = session.start(["watch", "w/", "w0", "--rev=3", "-w", "json"]);
    await past.waitForOutput("dy80");
    await session.end(past, "SIGINT");
  },
};

/** Extracts the lease ID from the output of `lease grant`. */
function parseLeaseId(text: string): string {
  return /^lease (\w+) granted/.exec(text)?.[1] ?? "none";
}

const busyWatch: Scenario = {
  name: "busy watch",
  expectedOutput: ["busy\nvalue 12\n"],
  async run(session) {
    // grpc-go sends a bandwidth-estimation ping whenever data arrives. The server must not treat those as too many pings.
    const watch = session.start(["watch", "busy", "--rev=2"]);
    for (let count = 1; count <= 12; count++) {
      await session.run(["put", "busy", `value ${count}`]);
      await watch.waitForOutput(`value ${count}\n`);
    }
    await session.end(watch, "SIGINT");
  },
};

const leases: Scenario = {
  name: "lease",
  expectedOutput: ["granted with TTL(300s)", "revoked", "already expired", "DELETE\nsession\n"],
  async run(session) {
    const long = parseLeaseId(await session.run(["lease", "grant", "300"]));
    await session.run(["put", "leased", "value", `--lease=${long}`]);
    await session.run(["put", "leased/too", "value", `--lease=${long}`]);
    await session.run(["get", "leased", "-w", "json"]);
    await session.run(["lease", "list"]);
    await session.run(["lease", "keep-alive", "--once", long]);
    await session.run(["lease", "revoke", long]);
    await session.run(["get", "leased", "--prefix"]);
    await session.run(["lease", "revoke", long]);
    await session.run(["lease", "timetolive", long]);
    await session.run(["put", "leased", "value", `--lease=${long}`]);
    await session.run(["lease", "list"]);
    const short = parseLeaseId(await session.run(["lease", "grant", "2"]));
    const expiry = session.start(["watch", "session", "--rev=4"]);
    await session.run(["put", "session", "alive", `--lease=${short}`]);
    // etcdctl prints the empty value as a separate line after the key.
    await expiry.waitForOutput("DELETE\nsession\n\n");
    await session.end(expiry, "SIGINT");
    await session.run(["get", "session"]);
  },
};

const compaction: Scenario = {
  name: "compaction",
  expectedOutput: [
    "compacted revision 4",
    "required revision has been compacted",
    "required revision is a future revision",
  ],
  async run(session) {
    for (const value of ["1", "2", "3", "4", "5"]) await session.run(["put", "c", value]);
    await session.run(["compaction", "4"]);
    await session.run(["get", "c", "--rev=3"]);
    await session.run(["get", "c", "--rev=4"]);
    await session.run(["get", "c", "--rev=99"]);
    await session.run(["compaction", "4"]);
    await session.run(["compaction", "99"]);
    await session.run(["compaction", "6", "--physical"]);
    await session.run(["get", "c"]);
    const late = session.start(["watch", "c", "--rev=2"]);
    await session.end(late);
  },
};

const snapshot: Scenario = {
  name: "snapshot and maintenance",
  expectedOutput: [
    "Snapshot saved at saved.db",
    "is healthy: successfully committed proposal",
    "Finished defragmenting",
  ],
  async run(session, directory) {
    await session.run(["put", "kept", "value"]);
    await session.run(["snapshot", "save", "saved.db"]);
    const { size } = await stat(join(directory, "saved.db"));
    if (size < 4096) throw new Error(`the snapshot is too small: ${size} bytes`);
    await session.run(["endpoint", "health"]);
    await session.run(["alarm", "list"]);
    await session.run(["alarm", "disarm"]);
    await session.run(["defrag"]);
    await session.run(["get", "kept", "-w", "json"]);
  },
};

const locking: Scenario = {
  name: "lock",
  expectedOutput: ["held", "exit of the command"],
  async run(session) {
    const holder = session.start(["lock", "resource"]);
    await holder.waitForOutput("resource/");
    await session.run(["get", "resource/", "--prefix", "--keys-only"]);
    const waiter = session.start(["lock", "resource", "echo", "held"]);
    await session.end(holder, "SIGINT");
    await session.end(waiter);
    await session.run(["lock", "resource", "--", "sh", "-c", "echo exit of the command; exit 7"]);
    await session.run(["get", "resource", "--prefix"]);
  },
};

const electing: Scenario = {
  name: "elect",
  expectedOutput: ["first candidate", "second candidate"],
  async run(session) {
    const first = session.start(["elect", "office", "first candidate"]);
    await first.waitForOutput("first candidate\n");
    const listener = session.start(["elect", "-l", "office"]);
    await listener.waitForOutput("first candidate\n");
    const second = session.start(["elect", "office", "second candidate"]);
    await session.end(first, "SIGINT");
    await second.waitForOutput("second candidate\n");
    await listener.waitForOutput("second candidate\n");
    await session.end(second, "SIGINT");
    await session.end(listener, "SIGINT");
    await session.run(["get", "office", "--prefix"]);
  },
};

const mirroring: Scenario = {
  name: "make-mirror",
  expectedOutput: ["DELETE\ncopy/1\n\nPUT\ncopy/3\nthree\nPUT\ncopy/4\nfour\n", '"key":"Y29weS8y","create_revision":5'],
  async run(session) {
    await session.run(["put", "m/1", "one"]);
    const mirror = session.start(["make-mirror", session.endpoint, "--prefix=m/", "--dest-prefix=copy/"]);
    const copies = session.start(["watch", "copy/", "--prefix", "--rev=1"]);
    // Only one key exists beforehand, because litectl copies existing keys in batches and so assigns different revisions than etcdctl.
    await copies.waitForOutput("copy/1\none\n");
    await session.run(["put", "m/2", "two"]);
    await copies.waitForOutput("copy/2\ntwo\n");
    await session.run(["txn"], "\ndel m/1\nput m/3 three\nput m/4 four\n\n\n");
    await copies.waitForOutput("copy/4\nfour\n");
    await session.end(mirror, "SIGINT");
    await session.end(copies, "SIGINT");
    await session.run(["get", "copy/", "--prefix", "-w", "json"]);
  },
};

export const scenarios: readonly Scenario[] = [
  keys,
  transactions,
  watching,
  busyWatch,
  leases,
  compaction,
  snapshot,
  locking,
  electing,
  mirroring,
];
