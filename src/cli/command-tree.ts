/** litectl's command tree. Each leaf is a file in `commands/`, loaded on demand. */
import type { Group, Leaf, Root, Title } from "./command-line/command-nodes.js";
import { contextFlags, endpointGroupFlags, type FlagTable, globalFlags } from "./command-line/flags.js";

function leaf(title: Title, load: Leaf["load"]): Leaf {
  return { kind: "command", title, load };
}

/** Returns the node for a command that etcdctl does not have. etcdctl's commands take precedence when an abbreviation is resolved. */
export function extensionLeaf(title: Title, load: Leaf["load"]): Leaf {
  return { kind: "command", title, load, isExtension: true };
}

function group(title: Title, summary: string, children: Record<string, Leaf["load"]>, flags: FlagTable = {}): Group {
  const leaves = Object.entries(children).map(([name, load]) => [name, leaf(title, load)] as const);
  return { kind: "group", title, summary, flags, children: Object.fromEntries(leaves) };
}

/** The etcdutl commands, which work on files offline. */
const utlGroup: Group = {
  kind: "group",
  program: "etcdutl",
  inheritsNoFlags: true,
  title: "utility",
  summary: "etcdutl: works on snapshots and data directories, without a server",
  children: {
    completion: leaf("utility", () => import("./commands/utl/completion.js")),
    defrag: leaf("utility", () => import("./commands/utl/defrag.js")),
    hashkv: leaf("utility", () => import("./commands/utl/hashkv.js")),
    help: { kind: "help", title: "utility" },
    migrate: leaf("utility", () => import("./commands/utl/migrate.js")),
    snapshot: group("utility", "Manages etcd node snapshots", {
      restore: () => import("./commands/utl/snapshot/restore.js"),
      status: () => import("./commands/utl/snapshot/status.js"),
    }),
    version: leaf("utility", () => import("./commands/utl/version.js")),
  },
};

export const commandTree: Root = {
  kind: "root",
  flags: { ...globalFlags, ...contextFlags },
  children: {
    alarm: group("cluster", "Alarm related commands", {
      disarm: () => import("./commands/alarm/disarm.js"),
      list: () => import("./commands/alarm/list.js"),
    }),
    auth: group("auth", "Enable or disable authentication", {
      disable: () => import("./commands/auth/disable.js"),
      enable: () => import("./commands/auth/enable.js"),
      status: () => import("./commands/auth/status.js"),
    }),
    check: group("utility", "Commands for checking properties of the etcd cluster", {
      datascale: () => import("./commands/check/datascale.js"),
      perf: () => import("./commands/check/perf.js"),
    }),
    compaction: leaf("keyValue", () => import("./commands/compaction.js")),
    completion: leaf("utility", () => import("./commands/completion.js")),
    console: extensionLeaf("cluster", () => import("./commands/console.js")),
    context: {
      ...group("utility", "Manage named cluster connections", {
        add: () => import("./commands/context/add.js"),
        list: () => import("./commands/context/list.js"),
        remove: () => import("./commands/context/remove.js"),
        rename: () => import("./commands/context/rename.js"),
        set: () => import("./commands/context/set.js"),
        show: () => import("./commands/context/show.js"),
        use: () => import("./commands/context/use.js"),
      }),
      program: "litectl context",
      isExtension: true,
    },
    copy: extensionLeaf("keyValue", () => import("./commands/copy.js")),
    defrag: leaf("cluster", () => import("./commands/defrag.js")),
    del: leaf("keyValue", () => import("./commands/del.js")),
    diff: leaf("utility", () => import("./commands/diff.js")),
    doctor: extensionLeaf("cluster", () => import("./commands/doctor.js")),
    downgrade: group("cluster", "Downgrade related commands", {
      cancel: () => import("./commands/downgrade/cancel.js"),
      enable: () => import("./commands/downgrade/enable.js"),
      validate: () => import("./commands/downgrade/validate.js"),
    }),
    edit: extensionLeaf("keyValue", () => import("./commands/edit.js")),
    elect: leaf("concurrency", () => import("./commands/elect.js")),
    endpoint: group(
      "cluster",
      "Endpoint related commands",
      {
        hashkv: () => import("./commands/endpoint/hashkv.js"),
        health: () => import("./commands/endpoint/health.js"),
        status: () => import("./commands/endpoint/status.js"),
      },
      endpointGroupFlags,
    ),
    export: leaf("utility", () => import("./commands/export.js")),
    find: extensionLeaf("keyValue", () => import("./commands/find.js")),
    get: leaf("keyValue", () => import("./commands/get.js")),
    help: { kind: "help", title: "utility" },
    history: extensionLeaf("keyValue", () => import("./commands/history.js")),
    import: leaf("utility", () => import("./commands/import.js")),
    lease: group("keyValue", "Lease related commands", {
      grant: () => import("./commands/lease/grant.js"),
      "keep-alive": () => import("./commands/lease/keep-alive.js"),
      list: () => import("./commands/lease/list.js"),
      revoke: () => import("./commands/lease/revoke.js"),
      timetolive: () => import("./commands/lease/timetolive.js"),
    }),
    lock: leaf("concurrency", () => import("./commands/lock.js")),
    "make-mirror": leaf("utility", () => import("./commands/make-mirror.js")),
    man: extensionLeaf("utility", () => import("./commands/man.js")),
    member: group("cluster", "Membership related commands", {
      add: () => import("./commands/member/add.js"),
      list: () => import("./commands/member/list.js"),
      promote: () => import("./commands/member/promote.js"),
      remove: () => import("./commands/member/remove.js"),
      update: () => import("./commands/member/update.js"),
    }),
    move: extensionLeaf("keyValue", () => import("./commands/move.js")),
    "move-leader": leaf("cluster", () => import("./commands/move-leader.js")),
    options: leaf("utility", () => import("./commands/options.js")),
    put: leaf("keyValue", () => import("./commands/put.js")),
    revert: extensionLeaf("keyValue", () => import("./commands/revert.js")),
    role: group("auth", "Role related commands", {
      add: () => import("./commands/role/add.js"),
      delete: () => import("./commands/role/delete.js"),
      get: () => import("./commands/role/get.js"),
      "grant-permission": () => import("./commands/role/grant-permission.js"),
      list: () => import("./commands/role/list.js"),
      "revoke-permission": () => import("./commands/role/revoke-permission.js"),
    }),
    shell: extensionLeaf("utility", () => import("./commands/shell.js")),
    snapshot: group("cluster", "Save, verify and restore snapshots", {
      agent: () => import("./commands/snapshot/agent.js"),
      restore: () => import("./commands/snapshot/restore.js"),
      save: () => import("./commands/snapshot/save.js"),
      status: () => import("./commands/snapshot/status.js"),
      verify: () => import("./commands/snapshot/verify.js"),
    }),
    top: extensionLeaf("cluster", () => import("./commands/top.js")),
    tree: extensionLeaf("keyValue", () => import("./commands/tree.js")),
    txn: leaf("keyValue", () => import("./commands/txn.js")),
    user: group("auth", "User related commands", {
      add: () => import("./commands/user/add.js"),
      delete: () => import("./commands/user/delete.js"),
      get: () => import("./commands/user/get.js"),
      "grant-role": () => import("./commands/user/grant-role.js"),
      list: () => import("./commands/user/list.js"),
      passwd: () => import("./commands/user/passwd.js"),
      "revoke-role": () => import("./commands/user/revoke-role.js"),
    }),
    utl: utlGroup,
    version: leaf("utility", () => import("./commands/version.js")),
    wait: extensionLeaf("keyValue", () => import("./commands/wait.js")),
    watch: leaf("keyValue", () => import("./commands/watch.js")),
  },
};
