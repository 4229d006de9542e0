/**
 * The one table of who may import whom, and the one table of who may use which package. The longest prefix wins.
 * A room may always import itself; a file that no row covers is a violation, so that a new room is a decision.
 */

export interface Room {
  readonly prefix: string;
  /** Prefixes of what it may import, besides itself. */
  readonly mayImport: readonly string[];
}

const base = "src/base/";
const runtime = "src/server/runtime/";
const sdk = "src/client/index.ts";
const explore = "src/explore/";
/** What the rooms of litectl and the console stand on. */
const below = [base, sdk, explore, "proto/"];
const raftTypes = "src/server/raft/types.ts";
const sqlite = "src/server/sqlite/";
const metrics = ["src/server/metrics/definitions.ts", "src/server/metrics/instruments.ts"];

function cli(...rooms: readonly string[]): readonly string[] {
  return rooms.map((room) => `src/cli/${room}/`);
}
/** What it takes to talk to a cluster for somebody who has typed a command. */
const session = cli("terminal", "command-line", "output", "session");

export const rooms: readonly Room[] = [
  { prefix: "proto/", mayImport: [] },
  { prefix: base, mayImport: [] },
  { prefix: "src/http2/", mayImport: [] },
  { prefix: "src/certificates/", mayImport: [] },
  // One framing for clients, for servers and among members.
  { prefix: "src/grpc/", mayImport: ["src/http2/", "proto/"] },

  {
    prefix: "src/client/",
    mayImport: [base, "src/certificates/", "src/http2/", "src/grpc/", "proto/"],
  },
  // What is built on the SDK stands on its public face, as a user's code would.
  ...["cache", "concurrency", "discovery", "mirror", "otel"].map((room) => ({
    prefix: `src/client/${room}/`,
    mayImport: ["src/client/index.ts", base],
  })),
  // What litectl prints and the console shows.
  { prefix: explore, mayImport: [base, sdk, "src/client/transport/endpoint-forms.ts", "proto/"] },
  // The rooms of litectl, from the ground up.
  { prefix: "src/cli/terminal/", mayImport: [base, "src/explore/failure.ts"] },
  { prefix: "src/cli/command-line/", mayImport: [base, "src/explore/failure.ts"] },
  { prefix: "src/cli/output/", mayImport: [...below, "src/cli/terminal/", "src/cli/command-line/flags.ts"] },
  { prefix: "src/cli/session/", mayImport: [...below, ...cli("terminal", "command-line", "output")] },
  // Of the server it knows the face for files at rest.
  { prefix: "src/cli/tasks/", mayImport: [...below, ...session, "src/server/offline/index.ts"] },
  { prefix: "src/cli/transfer/", mayImport: [...below, ...session] },
  { prefix: "src/cli/completion/", mayImport: [...below, ...session] },
  { prefix: "src/cli/shell/", mayImport: [...below, ...session, "src/cli/completion/"] },
  { prefix: "src/cli/advice/", mayImport: [...below, ...session] },
  ...["command", "utl-command"].map((file) => ({
    prefix: `src/cli/${file}.ts`,
    mayImport: [...below, ...session, "src/client/transport/endpoint-forms.ts", "src/cli/command.ts"],
  })),
  {
    prefix: "src/cli/commands/",
    mayImport: [
      ...below,
      ...session,
      ...cli("tasks", "transfer", "completion", "shell"),
      ...["command", "utl-command", "version"].map((file) => `src/cli/${file}.ts`),
      "src/console/host/",
    ],
  },
  // The entry, the tree of commands, and what runs a line.
  { prefix: "src/cli/", mayImport: [base, explore, "src/cli/"] },

  // The page runs in a browser, and knows of its host only what it is told.
  { prefix: "src/console/messages.ts", mayImport: [base] },
  { prefix: "src/console/host/", mayImport: [...below, "src/console/messages.ts"] },
  {
    prefix: "src/console/page/",
    // It edits and merges as litectl does.
    mayImport: [
      "src/base/key-parts.ts",
      "src/console/messages.ts",
      "src/explore/values/merge.ts",
      "src/explore/values/one-line-json.ts",
    ],
  },

  { prefix: runtime, mayImport: [base] },
  { prefix: "src/server/raft/", mayImport: [base] },
  { prefix: sqlite, mayImport: [base] },
  { prefix: "src/server/raft-log/", mayImport: [base, sqlite, raftTypes] },
  // Two of its files are pure: what a change of the membership is, and what the log stores.
  {
    prefix: "src/server/state/",
    mayImport: [base, sqlite, raftTypes, "src/server/raft/membership.ts", "src/server/raft-log/types.ts", "proto/"],
  },
  {
    prefix: "src/server/workers/",
    mayImport: [base, runtime, raftTypes, sqlite, "src/server/raft-log/", "src/server/state/", "proto/"],
  },
  {
    prefix: "src/server/replica/",
    mayImport: [
      base,
      runtime,
      "src/server/raft/",
      sqlite,
      "src/server/raft-log/types.ts",
      "src/server/state/",
      "src/server/workers/types.ts",
      "proto/",
    ],
  },
  { prefix: "src/server/watch/", mayImport: [base, "src/server/state/", "proto/"] },
  {
    prefix: "src/server/api/",
    mayImport: [base, runtime, "src/server/replica/", "src/server/state/", "src/server/watch/", "proto/"],
  },
  {
    prefix: "src/server/peer/",
    mayImport: [
      base,
      "src/http2/",
      runtime,
      raftTypes,
      "src/grpc/",
      "src/server/raft-log/origin.ts",
      "src/server/replica/types.ts",
      "src/server/tls/",
      "src/server/listen/",
      "proto/",
    ],
  },
  {
    prefix: "src/server/grpc/",
    mayImport: [base, "src/http2/", "src/grpc/", runtime, ...metrics, "src/server/api/types.ts", "proto/"],
  },
  { prefix: "src/server/http/", mayImport: [base, "src/http2/", runtime, "src/server/metrics/"] },
  {
    prefix: "src/server/gateway/",
    mayImport: [base, "src/http2/", "src/grpc/", runtime, "src/server/grpc/", "src/server/http/", "proto/"],
  },
  { prefix: "src/server/listen/", mayImport: [base] },
  { prefix: "src/server/tls/", mayImport: [base, "src/certificates/", runtime] },
  // What TLS is told is a part of the config; what it does is not.
  { prefix: "src/server/config/", mayImport: [base, runtime, "src/server/tls/files.ts"] },
  {
    prefix: "src/server/discovery/",
    mayImport: [base, runtime, "src/server/config/", "src/client/index.ts", "src/client/transport/endpoint-forms.ts"],
  },
  // What an operator sees of all the rooms: it stands around them, and they know its definitions alone.
  ...["metrics", "tracing"].map((room) => ({
    prefix: `src/server/${room}/`,
    mayImport: [
      base,
      runtime,
      "src/server/config/config.ts",
      "src/server/api/",
      "src/server/metrics/",
      "src/server/replica/",
      "src/server/state/",
      "src/server/workers/types.ts",
      "proto/",
    ],
  })),
  // No threads, no network, no Raft.
  {
    prefix: "src/server/offline/",
    mayImport: [base, runtime, "src/server/config/", sqlite, "src/server/raft-log/", "src/server/state/", "proto/"],
  },
  { prefix: "src/server/dev/", mayImport: [base, "src/server/config/"] },
  { prefix: "src/server/testing/", mayImport: [base, "src/server/", "src/client/index.ts", "proto/"] },
  // What builds every room and plugs them together sees all of the server.
  ...["client-ports.ts", "index.ts", "log-output.ts", "member/", "server.ts"].map((file) => ({
    prefix: `src/server/${file}`,
    mayImport: [base, "src/server/", "proto/"],
  })),
  { prefix: "src/server/main.ts", mayImport: [base, "src/server/", "src/proxy/main.ts"] },
  // A server to its clients and a client to its members. Of the server it knows the ports, and nothing that holds data.
  {
    prefix: "src/proxy/",
    mayImport: [
      base,
      runtime,
      "proto/",
      "src/grpc/",
      "src/client/",
      "src/cli/command-line/",
      "src/explore/members/web-pages.ts",
      ...["grpc/", "http/", "listen/", "metrics/", "tls/", "watch/", "config/parse.ts"].map(
        (part) => `src/server/${part}`,
      ),
      ...["api/types", "member/security", "replica/waiting"].map((file) => `src/server/${file}.ts`),
    ],
  },
  { prefix: "src/single/", mayImport: ["src/cli/main.ts", "src/server/main.ts"] },
];

const pagePackages = [
  "@codemirror/lang-json",
  "@codemirror/lang-yaml",
  "@codemirror/language",
  "@codemirror/merge",
  "@codemirror/state",
  "@lezer/highlight",
  "codemirror",
  "preact",
];

/** Where each package may be named. A package that is not in the table may be named nowhere. */
export const packages: Readonly<Record<string, readonly string[]>> = {
  // The page brings what it needs along: who installs litecd installs none of it.
  ...Object.fromEntries(pagePackages.map((name) => [name, ["src/console/page/"]])),
  "@bufbuild/protobuf": ["proto/", "src/"],
  // The resolver is a part of the user's own gRPC clients: it speaks to grpc-js' registry and to no server.
  // The collector of traces is called by the server, if it is asked to trace.
  "@grpc/grpc-js": [
    "src/client/transport/grpc-js.ts",
    "src/client/transport/grpc-js-channel.ts",
    "src/client/discovery/resolver.ts",
    "src/server/tracing/tracing.ts",
  ],
  // Its names are part of the otel sub-path's face; nobody else asks for it.
  "@opentelemetry/api": ["src/client/otel/"],
  // The mold, and who makes a command; commands know the mold.
  "@oclif/core": ["src/cli/command.ts", "src/cli/command-line/command-nodes.ts", "src/cli/program.ts"],
  "@peculiar/x509": ["src/server/tls/self-signed.ts", "src/server/testing/"],
  "better-sqlite3": ["src/server/sqlite/"],
  "cli-table3": ["src/cli/output/"],
  inquirer: ["src/cli/terminal/questions.ts"],
  // Only where tokens are made: a server without jwt never loads it.
  jose: ["src/server/api/jwt-tokens.ts"],
  "prom-client": ["src/server/metrics/text.ts"],
  "reflect-metadata": ["src/server/tls/self-signed.ts"],
  tinyqueue: ["src/server/replica/"],
  ws: ["src/server/gateway/call.ts", "src/server/gateway/gateway.ts"],
  yaml: ["src/explore/values/syntax.ts", "src/server/config/"],
};

/** Rooms that know nothing of the world: no clock, no randomness, no I/O of their own. */
export const pureRooms: readonly string[] = ["src/server/raft/", "src/server/state/"];

/** Of the pure rooms, what opens and looks at files: the state itself lies in them. */
export const fileOpeners: readonly string[] = ["src/server/state/inspect.ts", "src/server/state/store.ts"];

/** Rooms that never suspend: what holds at the top of a function still holds at its end. */
export const synchronousRooms: readonly string[] = [
  "src/server/raft/",
  "src/server/sqlite/",
  "src/server/raft-log/",
  "src/server/state/",
  "src/server/watch/",
];

/** In these, files import each other in no circle, not even by types or when something is loaded late. */
export const withoutKnots: readonly string[] = [base, explore, "src/cli/", "src/console/", "src/client/"];

/** Circles that are right all the same: their files in their order, and why. */
export const rightKnots: readonly { readonly files: readonly string[]; readonly reason: string }[] = [];

/** The row that rules a path: the one with the longest prefix. */
export function roomOf(path: string): Room | undefined {
  return rooms
    .filter((room) => path.startsWith(room.prefix))
    .toSorted((a, b) => b.prefix.length - a.prefix.length)
    .at(0);
}
