/**
 * The modules of the source tree: what each may import, where each package may be used, and which modules are pure or
 * synchronous. A file belongs to the module with the longest matching prefix. A file without a module is a violation.
 */

export interface Module {
  readonly prefix: string;
  /** Path prefixes that the module may import, in addition to its own. */
  readonly mayImport: readonly string[];
}

const base = "src/base/";
const runtime = "src/runtime/";
const sdk = "src/client/index.ts";
const watch = "src/client/watch/";
const belowWatch = [
  base,
  "proto/",
  ...["calls/", "transport/", "bytes.ts", "diagnostics.ts", "errors.ts", "options.ts", "ranges.ts"].map(
    (part) => `src/client/${part}`,
  ),
];
const admin = "src/admin/";
const backup = "src/backup/";

const failure = "src/cli/failure.ts";
/** The layers below litectl's modules. */
const below = [base, sdk, admin, "proto/", failure];
const consoleMessages = [
  "src/console/messages.ts",
  "src/console/cluster-messages.ts",
  "src/console/import-messages.ts",
];
const raftTypes = "src/server/raft/types.ts";
/** The replica and its larger components form one layer. */
const replica = ["replica", "maintenance", "space"].map((name) => `src/server/${name}/`);
const spacePolicy = "src/server/space/policy/";
const sqlite = "src/server/sqlite/";
const metrics = "src/serving/metrics/";
const flags = "src/serving/flags.ts";
const urls = "src/serving/listen/urls.ts";
const handlerTypes = "src/serving/grpc/handler-types.ts";
const watchEvents = "src/serving/watch-events.ts";
const watchContention = "src/serving/watch-contention.ts";

function cli(...names: readonly string[]): readonly string[] {
  return names.map((name) => `src/cli/${name}/`);
}
/** The CLI modules that a command needs to call a cluster. */
const session = cli("terminal", "command-line", "output", "session");

const modules: readonly Module[] = [
  { prefix: "proto/", mayImport: [] },
  { prefix: base, mayImport: [] },
  { prefix: "src/base/async/cancellation.ts", mayImport: [base, "proto/status.ts"] },
  { prefix: "src/http2/", mayImport: [] },
  { prefix: "src/certificates/", mayImport: [base] },
  // Object stores, encryption and the backup format, shared by the server and litectl.
  { prefix: backup, mayImport: [base, "proto/gen/litecd/backup.ts"] },
  // gRPC framing, shared by the client, the server and peer connections.
  { prefix: "src/grpc/", mayImport: [base, "src/http2/", "proto/"] },

  {
    prefix: "src/client/",
    mayImport: [base, "src/certificates/", "src/http2/", "src/grpc/", "proto/"],
  },
  // The layers of a watch: stream/, then session/, then the public API.
  { prefix: `${watch}stream/`, mayImport: belowWatch },
  { prefix: `${watch}session/`, mayImport: [...belowWatch, `${watch}stream/`, `${watch}types.ts`] },
  // Libraries built on the SDK use only its public API.
  ...["cache", "concurrency", "mirror", "otel"].map((name) => ({
    prefix: `src/client/${name}/`,
    mayImport: ["src/client/index.ts", base],
  })),
  { prefix: "src/client/discovery/", mayImport: [sdk, base, "src/client/cache/config.ts", "src/client/codecs.ts"] },
  // Logic shared by litectl and the console.
  {
    prefix: admin,
    mayImport: [
      base,
      sdk,
      `${backup}verdict.ts`,
      "src/certificates/",
      "src/client/cache/config-value.ts",
      "src/client/transport/endpoint-urls.ts",
      "proto/",
    ],
  },
  // The modules of litectl, lowest layer first.
  { prefix: "src/cli/terminal/", mayImport: [base, failure] },
  { prefix: "src/cli/command-line/", mayImport: [base, failure] },
  { prefix: "src/cli/output/", mayImport: [...below, "src/cli/terminal/", "src/cli/command-line/flags.ts"] },
  { prefix: "src/cli/session/", mayImport: [...below, ...cli("terminal", "command-line", "output")] },
  // These use the server only to read offline data files.
  ...cli("snapshot", "backup").map((prefix) => ({
    prefix,
    mayImport: [
      ...below,
      ...session,
      "src/cli/snapshot/",
      backup,
      "src/server/offline/index.ts",
      "src/server/frozen-member.ts",
    ],
  })),
  ...cli("check", "cluster", "keys", "transfer").map((prefix) => ({ prefix, mayImport: [...below, ...session] })),
  // A cutover reads password hashes from snapshots.
  {
    prefix: "src/cli/transfer/move-cluster/",
    mayImport: [...below, ...session, ...cli("transfer", "snapshot"), "src/server/offline/index.ts"],
  },
  ...cli("lock", "queue").map((prefix) => ({ prefix, mayImport: [...below, ...session, "src/client/concurrency/"] })),
  { prefix: "src/cli/context/", mayImport: [...below, ...session, "src/cli/cluster/"] },
  { prefix: "src/cli/completion/", mayImport: [...below, ...session] },
  { prefix: "src/cli/shell/", mayImport: [...below, ...session, "src/cli/completion/", "src/cli/program.ts"] },
  { prefix: "src/cli/advice/", mayImport: [...below, ...session] },
  ...["base-command", "utl-command"].map((file) => ({
    prefix: `src/cli/${file}.ts`,
    mayImport: [
      ...below,
      ...session,
      "src/client/transport/endpoint-urls.ts",
      "src/cli/base-command.ts",
      "src/cli/backup/open-copy.ts",
    ],
  })),
  {
    prefix: "src/cli/commands/",
    mayImport: [
      ...below,
      ...session,
      ...cli("backup", "check", "cluster", "context", "keys", "snapshot", "transfer", "completion", "shell", "hooks"),
      ...cli("lock", "queue"),
      ...["base-command", "utl-command", "program", "version"].map((file) => `src/cli/${file}.ts`),
      backup,
      "src/client/concurrency/",
      "src/console/host/",
    ],
  },
  // The entry point, the dispatcher, and oclif's help class and hooks.
  { prefix: "src/cli/", mayImport: [base, admin, "src/cli/"] },

  // The page runs in a browser and shares only the message types with its host.
  ...consoleMessages.map((prefix) => ({ prefix, mayImport: [base, ...consoleMessages] })),
  { prefix: "src/console/host/", mayImport: [base, sdk, admin, "proto/", ...consoleMessages] },
  {
    prefix: "src/console/page/",
    // The page edits and merges values with the same code as litectl.
    mayImport: [
      "src/base/text/format-numbers.ts",
      "src/base/keys/key-parts.ts",
      ...consoleMessages,
      "src/admin/values/merge.ts",
      "src/admin/values/one-line-json.ts",
    ],
  },

  {
    prefix: "src/server/testing/apply-files.ts",
    mayImport: [base, sdk, "src/admin/config/", "src/server/testing/types.ts"],
  },
  { prefix: runtime, mayImport: [base] },
  { prefix: "src/server/raft/", mayImport: [base] },
  { prefix: sqlite, mayImport: [base] },
  { prefix: "src/server/raft-log/", mayImport: [base, sqlite, raftTypes] },
  // raft/membership.ts and raft-log/types.ts are pure, so the state machine may import them.
  {
    prefix: "src/server/state/",
    mayImport: [base, sqlite, raftTypes, "src/server/raft/membership.ts", "src/server/raft-log/types.ts", "proto/"],
  },
  {
    prefix: "src/server/workers/",
    mayImport: [base, runtime, raftTypes, sqlite, "src/server/raft-log/", "src/server/state/", "proto/"],
  },
  { prefix: spacePolicy, mayImport: ["src/server/state/types.ts", "src/base/revisions/skips.ts", "proto/"] },
  ...replica.map((prefix) => ({
    prefix,
    mayImport: [
      base,
      runtime,
      ...replica,
      // The replica uses the Raft core and the storage only through their interfaces.
      ...["core", "membership", "types"].map((file) => `src/server/raft/${file}.ts`),
      ...["data-directory-files", "storage-errors"].map((file) => `${sqlite}${file}.ts`),
      "src/server/raft-log/types.ts",
      "src/server/state/",
      "src/server/workers/runner-interfaces.ts",
      "proto/",
    ],
  })),
  {
    prefix: "src/server/watch/",
    mayImport: [base, watchEvents, watchContention, "src/server/state/types.ts", "proto/"],
  },
  {
    prefix: "src/server/api/",
    mayImport: [
      base,
      runtime,
      handlerTypes,
      watchEvents,
      "src/server/replica/types.ts",
      "src/server/state/",
      "src/server/watch/",
      "proto/",
    ],
  },
  {
    prefix: "src/server/peer/",
    mayImport: [
      base,
      "src/http2/",
      runtime,
      raftTypes,
      "src/grpc/",
      "src/server/raft-log/types.ts",
      "src/server/replica/types.ts",
      "src/server/sqlite/storage-errors.ts",
      "src/serving/tls/",
      "src/serving/listen/",
      "proto/",
    ],
  },
  {
    prefix: "src/serving/grpc/",
    mayImport: [base, "src/http2/", "src/grpc/", runtime, metrics, "proto/"],
  },
  { prefix: "src/serving/http/", mayImport: [base, "src/http2/", runtime, metrics] },
  { prefix: metrics, mayImport: [base, runtime] },
  { prefix: watchEvents, mayImport: ["proto/"] },
  { prefix: watchContention, mayImport: [] },
  {
    prefix: "src/server/json-gateway/",
    mayImport: [base, "src/http2/", "src/grpc/", runtime, "src/serving/grpc/", "src/serving/http/", "proto/"],
  },
  { prefix: "src/serving/listen/", mayImport: [base] },
  { prefix: "src/serving/tls/", mayImport: [base, "src/certificates/", runtime, "src/serving/listen/"] },
  { prefix: flags, mayImport: [base] },
  // The configuration includes the TLS options, but not the TLS implementation.
  {
    prefix: "src/server/config/",
    mayImport: [base, backup, runtime, flags, urls, "src/serving/tls/config.ts", "src/serving/tls/flags.ts"],
  },
  {
    prefix: "src/server/discovery/",
    mayImport: [
      base,
      runtime,
      urls,
      "src/server/config/",
      "src/client/index.ts",
      "src/client/transport/endpoint-urls.ts",
    ],
  },
  // Metrics and tracing wrap the other modules, which import only the metric definitions.
  ...["metrics", "tracing"].map((name) => ({
    prefix: `src/server/${name}/`,
    mayImport: [
      base,
      runtime,
      "src/server/config/config.ts",
      "src/server/api/",
      handlerTypes,
      metrics,
      "src/server/metrics/",
      "src/server/replica/",
      "src/server/state/",
      "src/server/workers/runner-interfaces.ts",
      "src/server/workers/stopwatch.ts",
      "proto/",
    ],
  })),
  // No threads, no network, no Raft.
  {
    prefix: "src/server/offline/",
    mayImport: [
      base,
      backup,
      runtime,
      "src/server/config/",
      sqlite,
      "src/server/raft-log/",
      "src/server/peer/origin.ts",
      "src/server/managed/trust-document.ts",
      "src/server/state/",
      "proto/",
    ],
  },
  {
    prefix: "src/server/backup/",
    mayImport: [
      base,
      backup,
      runtime,
      metrics,
      raftTypes,
      "src/server/config/config.ts",
      ...replica,
      "src/server/state/",
      "proto/",
    ],
  },
  {
    prefix: "src/server/clients/",
    mayImport: [
      base,
      runtime,
      metrics,
      handlerTypes,
      "src/serving/grpc/accounts.ts",
      "src/server/config/config.ts",
      "src/server/log-rotation.ts",
      "src/server/state/types.ts",
      "proto/",
    ],
  },
  { prefix: "src/server/log-rotation.ts", mayImport: [base, "src/server/config/config.ts"] },
  { prefix: "src/server/dev/", mayImport: [base, "src/server/config/"] },
  {
    prefix: "src/server/testing/",
    mayImport: [base, runtime, "src/certificates/", "src/serving/", "src/server/", "src/client/index.ts", "proto/"],
  },
  // The code that assembles a member may import the whole server.
  ...[
    "client-ports.ts",
    "frozen-member.ts",
    "grpc-methods.ts",
    "index.ts",
    "log-output.ts",
    "main.ts",
    "member/",
    "server.ts",
  ].map((file) => ({
    prefix: `src/server/${file}`,
    mayImport: [base, backup, runtime, "src/certificates/", "src/serving/", "src/server/", "proto/"],
  })),
  {
    prefix: "src/server/managed/",
    mayImport: [base, backup, runtime, "src/certificates/", "src/serving/", "src/server/", "proto/"],
  },
  {
    prefix: "src/litecd/",
    mayImport: [base, runtime, "src/server/main.ts", "src/proxy/main.ts", "src/kubernetes/main.ts"],
  },
  // The Helm chart's agent is a client of its member, and shares the member's data directory.
  {
    prefix: "src/kubernetes/",
    mayImport: [
      base,
      runtime,
      sdk,
      "proto/",
      "src/admin/credentials/",
      "src/certificates/",
      "src/server/managed/",
      "src/server/member/bootstrap.ts",
      `${sqlite}data-directory-files.ts`,
    ],
  },
  // The proxies use the client and the shared network layers, and nothing of the server or the CLI.
  {
    prefix: "src/proxy/",
    mayImport: [base, runtime, "proto/", "src/grpc/", "src/client/", "src/admin/members/http-pages.ts", "src/serving/"],
  },
  { prefix: "src/standalone/", mayImport: ["src/cli/main.ts", "src/litecd/main.ts"] },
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

/** Path prefixes that may import each package. An unlisted package may not be imported at all. */
export const packages: Readonly<Record<string, readonly string[]>> = {
  ajv: ["src/admin/config/schema-check.ts"],
  "ajv-formats": ["src/admin/config/schema-check.ts"],
  // These are bundled into the page, so users of litecd do not install them.
  ...Object.fromEntries(pagePackages.map((name) => [name, ["src/console/page/"]])),
  "@bufbuild/protobuf": ["proto/", "src/"],
  // The resolver registers with grpc-js for the user's own gRPC clients.
  // The server uses grpc-js only to export traces.
  "@grpc/grpc-js": [
    "src/client/transport/grpc-js.ts",
    "src/client/transport/grpc-js-channel.ts",
    "src/client/discovery/resolver.ts",
    "src/server/tracing/tracing.ts",
  ],
  // An optional peer dependency, needed only by litecd/otel.
  "@opentelemetry/api": ["src/client/otel/"],
  "@aws-sdk/core": ["src/backup/store/credentials/"],
  "@aws-sdk/credential-provider-http": ["src/backup/store/credentials/"],
  "@aws-sdk/credential-provider-ini": ["src/backup/store/credentials/"],
  "@aws-sdk/credential-provider-web-identity": ["src/backup/store/credentials/"],
  "@smithy/core": ["src/backup/store/credentials/"],
  "@smithy/credential-provider-imds": ["src/backup/store/credentials/"],
  "@smithy/node-http-handler": ["src/backup/store/credentials/"],
  "@humanwhocodes/momoa": ["src/admin/config/formats/json.ts"],
  "@oclif/core": ["src/cli/"],
  "@peculiar/x509": ["src/certificates/issue.ts"],
  "age-encryption": ["src/backup/encryption.ts"],
  aws4fetch: ["src/backup/store/s3-client.ts"],
  "better-sqlite3": ["src/server/sqlite/"],
  cborg: ["src/admin/kubernetes/objects.ts"],
  "cli-table3": ["src/cli/output/table.ts"],
  "csv-parse": ["src/admin/config/formats/csv.ts"],
  diff: ["src/admin/values/line-diff.ts"],
  inquirer: ["src/cli/terminal/prompts.ts"],
  // A server without JWT authentication never loads jose.
  jose: ["src/server/api/auth/jwt-tokens.ts"],
  "js-yaml": [
    "src/admin/config/formats/yaml.ts",
    "src/admin/kubernetes/objects.ts",
    "src/admin/values/syntax.ts",
    "src/base/text/yaml-brackets.ts",
    "src/server/config/",
  ],
  "prom-client": ["src/serving/metrics/prometheus-text.ts"],
  "reflect-metadata": ["src/certificates/issue.ts"],
  "string-width": ["src/cli/terminal/display-width.ts"],
  tinyqueue: ["src/server/replica/"],
  "toml-eslint-parser": ["src/admin/config/formats/toml.ts"],
  ws: ["src/server/json-gateway/gateway-call.ts", "src/server/json-gateway/gateway.ts"],
};

/** Modules without clocks, unseeded randomness or I/O. */
export const pureModules: readonly string[] = ["src/server/raft/", "src/server/state/", spacePolicy];

/** Files of pure modules that may import `node:fs`, because they manage the state files. */
export const mayUseFs: readonly string[] = [
  "src/server/state/file/inspect-state-file.ts",
  "src/server/state/file/state-file-connection.ts",
];

/** Modules that never yield to the event loop, so no other code runs in the middle of their functions. */
export const synchronousModules: readonly string[] = [
  "src/server/raft/",
  "src/server/sqlite/",
  "src/server/raft-log/",
  "src/server/state/",
  "src/server/watch/",
  spacePolicy,
];

/** The only CLI files that may write to stdout and stderr. */
export const outputFiles: readonly string[] = [
  "src/cli/main.ts",
  "src/cli/terminal/streams.ts",
  "src/cli/terminal/prompts.ts",
  "src/cli/terminal/passwords.ts",
  "src/cli/terminal/full-screen.ts",
  "src/cli/terminal/progress-line.ts",
  "src/cli/shell/line-editor.ts",
];

/** The module with the longest prefix that matches the path. */
export function findModule(path: string): Module | undefined {
  return modules
    .filter(({ prefix }) => path.startsWith(prefix))
    .toSorted((a, b) => b.prefix.length - a.prefix.length)
    .at(0);
}

export function isUnder(path: string, prefixes: readonly string[]): boolean {
  return prefixes.some((prefix) => path.startsWith(prefix));
}
