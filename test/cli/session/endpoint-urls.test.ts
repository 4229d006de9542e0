/** Tests endpoint URLs that contain a password or are invalid, in --endpoints and as a destination. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { type GrpcStub, startGrpcStub } from "../../support/network/grpc-stub.js";
import { litectl } from "../captured.js";

const secret = "hunter2";
let stub: GrpcStub;
let withSecret: string;
beforeAll(async () => {
  stub = await startGrpcStub();
  withSecret = stub.endpoint.replace("http://", `http://root:${secret}@`);
});
afterAll(() => stub[Symbol.asyncDispose]());

it("connects to a URL with a password and never prints the password, even with --debug", async () => {
  for (const words of [
    ["put", "k", "v", "--debug"],
    ["endpoint", "health"],
  ]) {
    const result = await litectl([...words, "--endpoints", withSecret]);
    expect(result.exitCode).toBe(0);
    expect(result.stdout + result.stderr).not.toContain(secret);
    expect(result.stdout + result.stderr).toMatch(/OK|is healthy/);
  }
});

it("fails immediately on an invalid endpoint, and gives the reason", async () => {
  for (const [endpoint, why] of [
    [`http://root:${secret}@127.0.0.1:99999`, "invalid port"],
    ["//127.0.0.1:2379", "missing scheme"],
    ["ftp://127.0.0.1:2379", "unknown scheme"],
  ] as const) {
    for (const words of [
      ["get", "k", "--command-timeout", "10m", "--endpoints", endpoint],
      ["diff", "--dial-timeout", "10m", "--command-timeout", "10m", "--endpoints", stub.endpoint, endpoint],
      ["make-mirror", "--dial-timeout", "10m", "--endpoints", stub.endpoint, endpoint],
    ]) {
      const { exitCode, stderr } = await litectl(words);
      expect(exitCode).not.toBe(0);
      expect(stderr).toContain(why);
      expect(stderr).not.toContain(secret);
    }
  }
});
