/** A member without data, against a scripted join endpoint. */
import { once } from "node:events";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createServer } from "node:tls";
import { expect, it, onTestFinished } from "vitest";
import { createCa, createClientPair, publicKeyOf, validFor } from "../../../src/certificates/issue.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { parseManaged } from "../../../src/server/managed/config.js";
import { memberIdOf } from "../../../src/server/managed/files.js";
import { type JoinRequest, joinProtocol, receive } from "../../../src/server/managed/join-protocol.js";
import { createToken, formatToken, tokenVariable } from "../../../src/server/managed/join-token.js";
import { awaitAdmission } from "../../../src/server/managed/newcomer.js";
import { freePorts } from "../../support/free-ports.js";

it("keeps its id while it waits, and asks with a new id and key after its admission has lapsed", async () => {
  const [memberPort, clientPort, peerPort] = await freePorts(3);
  const validity = validFor(600_000, Date.now());
  const ca = await createCa("peer CA", validity);
  const responses = [{ kind: "wait", reason: "busy" }, { kind: "lapsed" }, { kind: "admitted" }];
  const ids: string[] = [];
  const options = { ...(await createClientPair(ca, undefined, validity)), ALPNProtocols: [joinProtocol] };
  const member = createServer(options, (socket) => {
    socket.on("error", () => undefined).write(`${JSON.stringify({ ca: ca.cert })}\n`);
    receive(socket).then(
      (request) => socket.end(`${JSON.stringify(responses[ids.push((request as JoinRequest).memberId) - 1])}\n`),
      () => socket.destroy(),
    );
  });
  await once(member.listen(memberPort, "127.0.0.1"), "listening");
  onTestFinished(() => void member.close());

  // A newcomer creates no files until it is admitted.
  const dataDir = join(tmpdir(), `litecd-newcomer-${peerPort}`);
  const ports = [`--client-port=${clientPort}`, `--peer-port=${peerPort}`];
  const { parsed, managed } = parseManaged("join", {
    argv: [`127.0.0.1:${memberPort}`, "--advertise=127.0.0.1", `--data-dir=${dataDir}`, ...ports],
    env: { [tokenVariable]: formatToken(createToken(ca.cert)) },
    readFile: () => "",
  });
  if (parsed.kind !== "config" || managed?.command !== "join") throw new Error(JSON.stringify(parsed));
  const signal = AbortSignal.timeout(60_000);
  const admission = await awaitAdmission({ config: parsed.config, join: managed, logger: silentLogger, signal });

  const admittedId = memberIdOf(publicKeyOf(admission?.key ?? "")).toString(16);
  expect(ids).toEqual([ids[0], ids[0], admittedId]);
  expect(admittedId).not.toBe(ids[0]);
});
