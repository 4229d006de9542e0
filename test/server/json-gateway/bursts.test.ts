/** A burst of large JSON requests on one HTTP/2 connection is delayed, on a port that serves only HTTP. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:http2";
import { expect, it, onTestFinished } from "vitest";
import { TestCa } from "../../support/certificates.js";
import { freePorts } from "../../support/free-ports.js";
import { Member, residentLitecd } from "../../support/member.js";

// Padding makes the requests large without making the member store much.
const body = Buffer.from(`{"key":"aw=="${" ".repeat(1.3e6)}}`);

it.each([{}, { "content-length": body.length }])(
  "serves 300 requests of 1.3 MB with the headers %j",
  async (headers) => {
    const ca = await TestCa.create("bursts");
    onTestFinished(() => ca.remove());
    const { certFile, keyFile } = await ca.issue();
    const url = `https://127.0.0.1:${(await freePorts(1))[0]}`;
    const flags = [`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--listen-client-http-urls=${url}`];
    const member = await Member.create(residentLitecd, flags, "https");
    onTestFinished(() => member.dispose());
    await member.start();
    const session = connect(url, { ca: readFileSync(ca.caFile), maxSessionMemory: 1000 });
    onTestFinished(() => session.close());
    const post = async (path: string, bytes: Buffer) => {
      const stream = session.request({ ":method": "POST", ":path": path, ...headers }).end(bytes);
      return (await once(stream.resume(), "response"))[0][":status"];
    };
    const statuses = await Promise.all(Array.from({ length: 300 }, () => post("/v3/kv/put", body)));
    expect(new Set(statuses)).toEqual(new Set([200]));
  },
  180_000,
);
