/** Compares every figure of docs/reference/limits.md with the constant or flag that sets the limit. */
import { expect, it } from "vitest";
import { limits as file } from "../../src/admin/config/entries.js";
import { sizeBytesMax, timeLimitMs } from "../../src/admin/connection/password-command.js";
import { attemptsMax as batchAttemptsMax } from "../../src/admin/transfer/batch-writer.js";
import { lineBytesMaxDefault } from "../../src/admin/transfer/import-reader.js";
import { decompressedBytesMax } from "../../src/admin/values/decode-for-display.js";
import { bytesMax as socketPathBytesMax } from "../../src/base/net/socket-path.js";
import { matchMsMax } from "../../src/cli/commands/find.js";
import { highWaterMarkDefault as cacheHighWaterMark } from "../../src/client/cache/cache.js";
import { keysMaxDefault } from "../../src/client/cache/content.js";
import { attemptsMaxDefault as stmAttemptsMax } from "../../src/client/concurrency/stm.js";
import { attemptsMaxDefault as updateAttemptsMax } from "../../src/client/kv/update.js";
import { waitersMaxDefault } from "../../src/client/kv/update-queue.js";
import { keepAliveDefault, resolveSettings } from "../../src/client/options.js";
import { bufferBytesMax, highWaterMarkDefault } from "../../src/client/watch/session/resumable-session.js";
import { fileBytesMax } from "../../src/console/import-messages.js";
import { controlFramePeriodMs, controlFramesMax } from "../../src/http2/flow-control.js";
import { grpcProxyFlags } from "../../src/proxy/flags.js";
import { connectionBytesMax } from "../../src/proxy/watch-memory.js";
import { reservedMax } from "../../src/runtime/file-descriptor-reserve.js";
import { rsaBitsMin } from "../../src/server/api/auth/jwt-tokens.js";
import { passwordBytesMax, waitingMax } from "../../src/server/api/auth/passwords.js";
import { transfersMax } from "../../src/server/api/maintenance.js";
import { revisionsMax } from "../../src/server/api/revision-timestamps.js";
import { electionTimeoutMsMax, jwtTtlMsDefault } from "../../src/server/config/build-config.js";
import { flags } from "../../src/server/config/flags.js";
import { requestMsMaxDefault } from "../../src/server/json-gateway/gateway.js";
import { jsonDepthMax } from "../../src/server/json-gateway/json-parser.js";
import { stepMsMax } from "../../src/server/managed/ca-rotation.js";
import { guessesMax } from "../../src/server/managed/guess-limit.js";
import {
  connectionsMax as joinConnectionsMax,
  requestTimeoutMs as joinTimeoutMs,
} from "../../src/server/managed/join-endpoint.js";
import { messageBytesMax as joinBytesMax } from "../../src/server/managed/join-protocol.js";
import { certificateBytesMax, descriptionLengthMax, tokenBytesMax } from "../../src/server/managed/trust-service.js";
import { raftLimits } from "../../src/server/member/assemble.js";
import { frameBytesMin, requestTimeoutBaseMs } from "../../src/server/member/member.js";
import { connectionsMax as peerConnectionsMax } from "../../src/server/peer/transport.js";
import { heldBytesMax } from "../../src/server/replica/component-wiring.js";
import { minimumTtlSeconds } from "../../src/server/replica/leases/lease-renewal.js";
import { queuedMsMax } from "../../src/server/replica/proposals.js";
import { stallMs } from "../../src/server/replica/snapshots/snapshot-source.js";
import { freeBytesMin } from "../../src/server/space/policy/disk-thresholds.js";
import { quotaBytesDefault } from "../../src/server/space/policy/limits.js";
import { revisionChangesMax } from "../../src/server/state/kv/revision-table.js";
import { revisionMax } from "../../src/server/state/kv/skipped-revisions.js";
import { scanLimits } from "../../src/server/state/kv/txn-scans.js";
import { ttlSecondsMax } from "../../src/server/state/state-machine.js";
import { defaultWatchLimits } from "../../src/server/watch/watcher.js";
import { headerListBytesMax, streamsMax } from "../../src/serving/grpc/connection.js";
import { defaultLoadLimits } from "../../src/serving/grpc/connection-memory-limits.js";
import { messageOverheadBytes } from "../../src/serving/grpc/server.js";
import { stalledMsMax } from "../../src/serving/grpc/stall-detector.js";
import { secondsMax as profileSecondsMax } from "../../src/serving/http/profiles.js";
import { pipelinedMax } from "../../src/serving/http/server.js";
import { firstBytesTimeoutMsDefault, handshakeTimeoutMsDefault } from "../../src/serving/listen/listen.js";
import { readPage } from "./pages.js";

const page = readPage("docs/reference/limits.md");
const limitsStart = page.indexOf("\n## Server\n");
const sdk = resolveSettings({ endpoints: "127.0.0.1:2379" });

/** Returns the default of a numeric server flag. A duration is in milliseconds. */
function flag(name: keyof typeof flags): number {
  return Number(flags[name].parse(flags[name].defaultText));
}

/** The figures of each row, in order. Sizes are in bytes, and times in milliseconds. */
const inCode: Readonly<Record<string, readonly (number | undefined)[]>> = {
  "size of a write request": [flag("max-request-bytes")],
  "size of a gRPC message": [messageOverheadBytes],
  "operations in a transaction": [flag("max-txn-ops")],
  "keys changed in one revision": [revisionChangesMax],
  "wait for a quorum": [requestTimeoutBaseMs],
  "revisions in a timestamp request": [revisionsMax],
  "response to a transaction, or to a delete with `prev_kv`": [flag("max-txn-response-bytes")],
  "data scanned by a write transaction": [scanLimits.keysMax, scanLimits.valueBytesMax],
  "values stored again with `ignore_value`": [scanLimits.rewrittenBytesMax],
  "database size": [quotaBytesDefault],
  "minimum free disk space": [freeBytesMin({ totalBytes: Infinity }), freeBytesMin({ totalBytes: 100 })],
  "highest revision": [revisionMax],
  "uncommitted log entries on the leader": [raftLimits.uncommittedBytesMax],
  "committed entries that the leader has not applied": [raftLimits.appliedLagEntriesMax, raftLimits.appliedLagBytesMax],
  "queued writes per member; the client with the most loses writes": [heldBytesMax],
  "time in a queue": [queuedMsMax],
  "minimum TTL": [
    1000 * minimumTtlSeconds(flag("election-timeout") / flag("heartbeat-interval"), flag("heartbeat-interval")),
  ],
  "maximum TTL": [1000 * Number(ttlSecondsMax)],
  "one watch's events of one revision": [flag("max-txn-response-bytes")],
  "wait for the memory for a large revision": [defaultWatchLimits.blockedMsMax],
  "running or waiting snapshot requests": [transfersMax],
  "time in which the receiver reads nothing": [stallMs],
  "password length": [passwordBytesMax],
  "passwords waiting to be hashed or verified": [waitingMax],
  "idle time of a simple token": [1000 * flag("auth-token-ttl")],
  "lifetime of a JWT": [jwtTtlMsDefault],
  "minimum size of an RSA key for JWTs": [rsaBitsMin],
  "reserved file descriptors": [reservedMax],
  "concurrent calls": [streamsMax],
  "partly received and queued requests": [defaultLoadLimits.unfinishedBytesMax],
  "headers of a request": [headerListBytesMax],
  "control frames without a message between them": [controlFramesMax, controlFramePeriodMs],
  "time in which the client reads no pending data": [stalledMsMax],
  "time to send the first bytes": [firstBytesTimeoutMsDefault, handshakeTimeoutMsDefault],
  "minimum interval of pings during a call": [flag("grpc-keepalive-min-time")],
  "time to acknowledge the member's ping": [flag("grpc-keepalive-timeout")],
  "path of a Unix socket": [socketPathBytesMax],
  "pipelined requests per connection": [pipelinedMax],
  "nesting depth of a JSON message": [jsonDepthMax],
  "time to send a request, except on bidirectional streams": [requestMsMaxDefault],
  "duration of a profile at `/debug/pprof/`": [1000 * profileSecondsMax],
  learners: [flag("max-learners")],
  "election timeout": [electionTimeoutMsMax],
  "connections to a peer port": [peerConnectionsMax],
  "size of a message from a peer": [frameBytesMin],
  "wrong join tokens per address, member and minute": [guessesMax],
  "join connections per member": [joinConnectionsMax],
  "size and duration of a join request": [joinBytesMax, joinTimeoutMs],
  "records of unexpired certificates, for each CA": [certificateBytesMax],
  "records of unexpired join tokens": [tokenBytesMax],
  "description of a token or certificate": [descriptionLengthMax],
  "wait for all members in a step of a CA rotation": [stepMsMax],
  "size of a request to a member": [Number(grpcProxyFlags["max-send-bytes"].defaultText)],
  "size of a member's response": [Number(grpcProxyFlags["max-recv-bytes"].defaultText)],
  "memory for the watches of one connection": [connectionBytesMax],
  "attempts at an `import`, `copy` or `move` batch whose keys keep changing": [batchAttemptsMax],
  "length of a line in an `import` file": [lineBytesMaxDefault],
  "time to match one key in `find`": [matchMsMax],
  "size of the files to import in the web console": [fileBytesMax],
  "size of a value after `--decode gzip`": [decompressedBytesMax],
  "run time and output of `--password-command`": [timeLimitMs, sizeBytesMax],
  "size of a file, and of all its keys and values": [file.bytes],
  keys: [file.keys],
  "lines, list items and fields": [
    file.items.json,
    file.items.toml,
    ...new Set([file.items.yaml, file.items.env, file.items.properties, file.items.csv]),
  ],
  "nesting of maps, lists and folders": [file.depth],
  "data that YAML aliases or `--expand` add": [file.aliasBytes],
  "characters of a string in TOML": [file.tomlStringLength],
  "duration of a call, including retries": [sdk.timeoutMs],
  "attempts per call": [sdk.retry.maxAttempts],
  "duration of a connection attempt": [sdk.connectTimeoutMs],
  "time to detect a dead connection": [keepAliveDefault.timeMs + keepAliveDefault.timeoutMs],
  "size of a request": [sdk.requestBytesMax],
  "unread events per watch": [highWaterMarkDefault, bufferBytesMax],
  "unread events per cache watch": [cacheHighWaterMark],
  "attempts of `update`, `increment` and `stm`": [...new Set([updateAttemptsMax, stmAttemptsMax])],
  "queued `update` or `increment` calls per key": [waitersMaxDefault],
  "keys in a cache": [keysMaxDefault],
};

const units: Readonly<Record<string, number>> = {
  MB: 1e6,
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  GiB: 2 ** 30,
  s: 1000,
  min: 60_000,
};

function parseFigures(text: string): number[] {
  return [...text.matchAll(/(\d+(?:[,.]\d+)*)(?: (\w+))?/g)].map(
    ([, digits = "", unit = ""]) => Number(digits.replaceAll(",", "")) * (units[unit] ?? 1),
  );
}

const lines = page.slice(limitsStart).split("\n");

it("every row has the figures of the code", () => {
  const rows = lines
    .filter((line) => /^\| (?!limit |-)/.test(line))
    .map((line) => [line.split("|")[1]?.trim(), parseFigures(line)]);
  expect(rows).toEqual(Object.entries(inCode));
});

it("no figure stands outside the tables, where it would not be tested", () => {
  expect(lines.filter((line) => !line.startsWith("|") && /\d/.test(line))).toEqual([]);
});

it("names the Node versions of package.json", () => {
  const { engines } = JSON.parse(readPage("package.json")) as { engines: { node: string } };
  const row = /^\| Node .*/m.exec(page.slice(0, limitsStart))?.[0];
  expect(row?.match(/\d+\.\d+/g)).toEqual(engines.node.match(/\d+\.\d+/g));
});
