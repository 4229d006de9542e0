/** The reasons for which `cert rotate-ca --finish` is refused. test/cluster/managed/certificates.test.ts has real connections. */
import { expect, it } from "vitest";
import { createCas } from "../../../src/server/managed/ca-rotation.js";
import { describeObstacles } from "../../../src/server/managed/finish-check.js";

const { peer, client } = await createCas(Date.now());
const authorities = { generation: 3, current: { peer: peer.cert, client: client.cert } };
const document = { authorities, tokens: [], certificates: [] };

it("names each client once, and at most ten", () => {
  const clients = Array.from({ length: 11 }, (_, at) => ({ user: `u${at}`, serial: "a", host: "10.0.0.9" }));
  const reports = ["m1", "m2"].map((name) => ({ name, response: { oldClients: { clients } } }));
  const text = describeObstacles(document, reports, 0) ?? "";
  expect(text.match(/ at 10\.0\.0\.9/g)).toHaveLength(10);
  expect(text).toContain('"u9" at 10.0.0.9 (serial a), ...; ');
});
