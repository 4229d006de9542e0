/** The pages of the reference, in the order of its index, and the declarations that are on each. */

const isAuth = /^(?:Auth|User|Role|Permission)/;
const isClient = /^EtcdClient$/;
/** What a client's options consist of, and others know, too. */
const isOption = /^(?:Bytes|TlsOptions|Pem|GrpcInterceptor|LogEntry)$/;

/** Of the main entry, a page has the declarations of some files: all, or those whose names fit. */
const subjects = [
  subject("client", "The client", "Make a client, see what it is connected to, and close it.", {
    first: ["createClient", "EtcdClient"],
    rules: [
      [/client\/(?:client|cluster|env|status-events)\.ts$/],
      [/client\/transport\/endpoint-forms\.ts$/],
      [/client\/client-types\.ts$/, isClient],
    ],
  }),
  subject("options", "Options", "What a client takes, and what every call takes.", {
    first: ["ClientOptions", "CallOptions"],
    rules: [[/client\/(?:calls\/)?options\.ts$/], [/client\/(?:bytes|transport\/transport)\.ts$/, isOption]],
  }),
  subject("keys", "Keys and values", "Reading and writing, and how values become bytes.", {
    first: ["Kv"],
    rules: [
      [/client\/(?:bytes|codecs|convert|json-form|key-value|ranges|read-write-types)\.ts$/],
      [/client\/client-types\.ts$/, (name) => !isClient.test(name)],
    ],
  }),
  subject("transactions", "Transactions", "Guards and operations that are done together: `client.txn`.", {
    rules: [[/client\/txn(?:-types)?\.ts$/]],
  }),
  subject("watches", "Watches", "What changes, as it changes: `client.watch`, `client.follow`, `client.history`.", {
    first: ["Watch"],
    rules: [[/client\/watch\/types\.ts$/]],
  }),
  subject("leases", "Leases", "Keys that end with the process that wrote them: `client.leases`.", {
    first: ["Leases", "Lease"],
    rules: [[/client\/lease\//]],
  }),
  subject("errors", "Errors", "What a call rejects with, and the names that an error's `code` may have.", {
    rules: [[/client\/errors\.ts$/], [/proto\/status\.ts$/]],
  }),
  subject("auth", "Users and roles", "Who may do what: `client.auth`.", {
    first: ["AuthAdmin"],
    rules: [[/client\/admin-types\.ts$/, isAuth]],
  }),
  subject("cluster", "Members and maintenance", "Running a cluster: `client.cluster` and `client.maintenance`.", {
    first: ["Cluster", "Maintenance"],
    rules: [[/client\/admin-types\.ts$/, (name) => !isAuth.test(name)]],
  }),
  subject("diagnostics", "Diagnostics", "What the client does, told on channels of `node:diagnostics_channel`.", {
    rules: [[/client\/diagnostics\.ts$/]],
  }),
  subject(
    "raw",
    "The raw client",
    "etcd's own requests and responses: `client.raw`. Their types are in `litecd/proto`.",
    { first: ["RawClient"], rules: [[/client\/raw-types\.ts$/]] },
  ),
  subject("transport", "Transports", "For those who make connections in another way than the client does.", {
    first: ["Transport"],
    rules: [[/client\/transport\/transport\.ts$/]],
  }),
];

export const pages = [
  ...subjects,
  entry("concurrency", "Locks, elections, STM", "Coordination between processes."),
  entry("cache", "Caches", "A copy of a range in memory, which follows the server."),
  entry("mirror", "Mirrors", "Copies a range to another place, and keeps the copy true."),
  entry("discovery", "Services", "Services that say where they are, and clients that find them."),
  entry("otel", "OpenTelemetry", "Spans and metrics of all clients of the process. Needs `@opentelemetry/api`."),
  entry("testing", "Servers for tests", "Members in the test's process, or an etcd that runs already."),
  entry("server", "A server inside a program", "Starts a member in this process."),
];

/** The page of a declaration, which comes from the source of an entry. */
export function pageOf({ module, file, name }) {
  const found = pages.find((page) => page.takes({ module, file, name }));
  if (found !== undefined) return found;
  throw new Error(`${name} of ${file} is on no page of the reference: give it one in docs/generator/pages.mjs`);
}

function fits(rule, name) {
  return typeof rule === "function" ? rule(name) : (rule?.test(name) ?? true);
}

function subject(name, title, about, { first = [], rules }) {
  const takes = (from) =>
    from.module === "litecd" && rules.some(([file, names]) => file.test(from.file) && fits(names, from.name));
  return { name, title, about, module: "litecd", first, takes };
}

/** A page for all of an entry. */
function entry(name, title, about) {
  const module = `litecd/${name}`;
  return { name, title, about, module, first: [], takes: (from) => from.module === module };
}
