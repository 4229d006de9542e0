/** The pages of the API reference in index order, and the rules that assign declarations to them. */

const isAuth = /^(?:Auth|User|Role|Permission)/;
const isClient = /^EtcdClient$/;
/** Types used by the client options but declared in other files. */
const isOption = /^(?:Bytes|TlsOptions|Pem|GrpcInterceptor|LogEntry)$/;

/** Pages for the main entry point. Each rule selects a source file and, optionally, filters its declarations by name. */
const subjects = [
  subject("client", "Client", "Create a client, inspect its connections and close it.", {
    first: ["createClient", "EtcdClient"],
    rules: [
      [/client\/(?:client|admin\/cluster|env|status-events)\.ts$/],
      [/client\/transport\/endpoint-urls\.ts$/],
      [/client\/client-types\.ts$/, isClient],
    ],
  }),
  subject("options", "Options", "Client options and per-call options.", {
    first: ["ClientOptions", "CallOptions"],
    rules: [[/client\/(?:(?:calls\/)?options|bundle)\.ts$/], [/client\/(?:bytes|transport\/transport)\.ts$/, isOption]],
  }),
  subject("keys", "Keys and values", "Reading and writing keys, and encoding values.", {
    first: ["Kv"],
    rules: [
      [/client\/(?:bytes|codecs|ranges|json\/json-form|kv\/(?:convert|key-value|read-write-types))\.ts$/],
      [/client\/client-types\.ts$/, (name) => !isClient.test(name)],
    ],
  }),
  subject("transactions", "Transactions", "Atomic compares and operations: `client.txn`.", {
    rules: [[/client\/kv\/txn(?:-types)?\.ts$/]],
  }),
  subject("watches", "Watches", "Streams of key changes: `client.watch`, `client.follow`, `client.history`.", {
    first: ["Watch"],
    rules: [[/client\/watch\/types\.ts$/]],
  }),
  subject("leases", "Leases", "Keys that expire unless their lease is renewed: `client.leases`.", {
    first: ["Leases", "Lease"],
    rules: [[/client\/lease\//]],
  }),
  subject("errors", "Errors", "Error classes and the possible values of an error's `code`.", {
    rules: [[/client\/errors\.ts$/], [/proto\/status\.ts$/]],
  }),
  subject("auth", "Users and roles", "Authentication and permissions: `client.auth`.", {
    first: ["AuthAdmin"],
    rules: [[/client\/admin\/admin-types\.ts$/, isAuth]],
  }),
  subject("cluster", "Members and maintenance", "Cluster administration: `client.cluster` and `client.maintenance`.", {
    first: ["Cluster", "Maintenance"],
    rules: [[/client\/admin\/admin-types\.ts$/, (name) => !isAuth.test(name)]],
  }),
  subject("diagnostics", "Diagnostics", "Client events published through `node:diagnostics_channel`.", {
    rules: [[/client\/diagnostics\.ts$/]],
  }),
  subject(
    "raw",
    "Raw client",
    "Direct access to etcd's gRPC API: `client.raw`. The message types are in `litecd/proto`.",
    { first: ["RawClient"], rules: [[/client\/raw\/raw-types\.ts$/]] },
  ),
  subject("transport", "Transports", "Interfaces for implementing a custom transport.", {
    first: ["Transport"],
    rules: [[/client\/transport\/transport\.ts$/]],
  }),
];

export const pages = [
  ...subjects,
  entry("concurrency", "Locks, elections, STM", "Coordination between processes."),
  entry("cache", "Caches", "An in-memory copy of a key range, kept up to date by a watch."),
  entry("mirror", "Mirrors", "Copy a key range to another destination and keep it in sync."),
  entry("discovery", "Services", "Service registration and discovery."),
  entry("otel", "OpenTelemetry", "Spans and metrics for all clients in the process. Requires `@opentelemetry/api`."),
  entry("testing", "Test servers", "Run members inside the test process, or use an existing etcd."),
  entry("server", "Embedded server", "Start a member in the current process."),
];

/** Returns the page that a declaration belongs on. Throws if no rule matches. */
export function findPage({ module, file, name }) {
  const found = pages.find((page) => page.takes({ module, file, name }));
  if (found !== undefined) return found;
  throw new Error(`${name} in ${file} is not assigned to a reference page: add a rule to docs/generator/pages.mjs`);
}

function matchesName(rule, name) {
  return typeof rule === "function" ? rule(name) : (rule?.test(name) ?? true);
}

function subject(name, title, about, { first = [], rules }) {
  const takes = (from) =>
    from.module === "litecd" && rules.some(([file, names]) => file.test(from.file) && matchesName(names, from.name));
  return { name, title, about, module: "litecd", first, takes };
}

/** Returns a page that covers a whole entry point. */
function entry(name, title, about) {
  const module = `litecd/${name}`;
  return { name, title, about, module, first: [], takes: (from) => from.module === module };
}
