/** Parsing of --auth-token. */
import { expect, it } from "vitest";
import { parseAuthToken } from "../../../src/server/config/build-config.js";

it("parses simple, and jwt with options", () => {
  expect(parseAuthToken("simple")).toEqual({ kind: "simple" });
  expect(parseAuthToken("jwt,pub-key=a=b.pub,priv-key=/c,sign-method=PS384,ttl=1h30m")).toEqual({
    kind: "jwt",
    method: "PS384",
    publicKeyFile: "a=b.pub",
    privateKeyFile: "/c",
    ttlMs: 90 * 60_000,
  });
  expect(parseAuthToken("jwt,sign-method=EdDSA,priv-key=k")).toMatchObject({
    publicKeyFile: undefined,
    ttlMs: 300_000,
  });
});

it.each([
  ["paper", /must be "simple", or "jwt" followed by options/],
  ["simple,ttl=1m", /must be "simple", or "jwt" followed by options/],
  ["jwt", /sign-method must be one of RS256, /],
  ["jwt,sign-method=none", /sign-method must be one of/],
  ["jwt,sign-method=RS256,sign-method=HS256", /an option is given twice/],
  ["jwt,sign-method=RS256,kid=1", /unknown option kid/],
  ["jwt,sign-method=RS256,pub-key", /"pub-key" must have the form option=value/],
  ["jwt,sign-method=RS256,ttl=soon", /ttl/],
])("rejects %s", (text, message) => {
  expect(() => parseAuthToken(text)).toThrow(message);
});
