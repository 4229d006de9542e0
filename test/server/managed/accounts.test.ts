/** Which new accounts get an id. */
import { expect, it } from "vitest";
import { withNewAccount } from "../../../src/server/managed/accounts.js";
import type { TrustDocument } from "../../../src/server/managed/trust-document.js";

it("gives an id below cluster version 3.9 only to a name that is listed as deleted", () => {
  const document = { certificates: [], accounts: [{ user: "deleted" }] } as unknown as TrustDocument;
  expect(withNewAccount(document, "deleted", false).accounts).toEqual([{ user: "deleted", id: expect.any(String) }]);
  expect(withNewAccount(document, "unknown", false)).toBe(document);
});
