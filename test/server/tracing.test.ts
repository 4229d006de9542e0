/** Distributed tracing, tested with a fake OpenTelemetry collector. */
import { Server, ServerCredentials } from "@grpc/grpc-js";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import {
  ExportTraceServiceRequest,
  ExportTraceServiceResponse,
  type Span,
  StatusCode,
} from "../../proto/gen/otlp/trace.js";
import { systemRandom } from "../../src/runtime/clock.js";
import { silentLogger } from "../../src/runtime/logger.js";
import type { Services } from "../../src/server/api/types.js";
import { Tracing } from "../../src/server/tracing/tracing.js";
import { ManualClock } from "../serving/grpc/harness.js";
import { type RawClient, rawClient } from "../support/clients/raw-client.js";
import { litecd, Member } from "../support/member.js";

/** A collector that stores every span that it receives. */
class Collector {
  readonly spans: Span[] = [];
  readonly services = new Set<string>();
  private readonly server = new Server();

  async start(): Promise<string> {
    const method = {
      path: "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
      requestStream: false,
      responseStream: false,
      requestSerialize: (value: ExportTraceServiceRequest) =>
        Buffer.from(ExportTraceServiceRequest.encode(value).finish()),
      requestDeserialize: (bytes: Buffer) => ExportTraceServiceRequest.decode(bytes),
      responseSerialize: () => Buffer.from(ExportTraceServiceResponse.encode({}).finish()),
      responseDeserialize: (bytes: Buffer) => ExportTraceServiceResponse.decode(bytes),
    } as const;
    this.server.addService(
      { export: method },
      {
        export: (
          { request }: { request: ExportTraceServiceRequest },
          done: (error: null, response: object) => void,
        ) => {
          for (const { resource, scopeSpans } of request.resourceSpans) {
            for (const { key, value } of resource?.attributes ?? []) {
              if (value?.value?.$case === "stringValue") this.services.add(`${key}=${value.value.value}`);
            }
            this.spans.push(...scopeSpans.flatMap(({ spans }) => spans));
          }
          done(null, {});
        },
      },
    );
    const port = await new Promise<number>((resolve, reject) => {
      this.server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, bound) =>
        error === null ? resolve(bound) : reject(error),
      );
    });
    return `127.0.0.1:${port}`;
  }

  of(traceId: string): readonly Span[] {
    return this.spans.filter((span) => Buffer.from(span.traceId).toString("hex") === traceId);
  }

  stop(): void {
    this.server.forceShutdown();
  }
}

const collector = new Collector();
let address: string;
let member: Member;
let client: RawClient;

beforeAll(async () => {
  address = await collector.start();
  member = await Member.create(litecd, [
    "--unsafe-no-fsync",
    "--enable-distributed-tracing",
    `--distributed-tracing-address=${address}`,
    "--distributed-tracing-service-name=store",
    "--distributed-tracing-instance-id=m1",
  ]);
  await member.start();
  client = rawClient(member.endpoint);
});

afterAll(async () => {
  client?.close();
  await member?.dispose();
  collector.stop();
});

const key = Buffer.from("a");
const traceId = (n: number): string => String(n).padStart(32, "0");
const withTraceparent = (n: number, flags = "01") => ({
  metadata: { traceparent: `00-${traceId(n)}-00000000000000ff-${flags}` },
});

describe("a traced call", () => {
  it("joins the caller's trace, with a child span for each phase", async () => {
    await client.put({ key, value: key }, withTraceparent(1));
    await client.range({ key }, withTraceparent(2));
    await expect(client.put({ key, lease: 5n }, withTraceparent(3))).rejects.toThrow("lease not found");
    await expect.poll(() => collector.of(traceId(3)).length).toBeGreaterThan(0);

    const put = collector.of(traceId(1));
    const call = put.find(({ name }) => name === "etcdserverpb.KV/Put");
    expect(Buffer.from(call?.parentSpanId ?? []).toString("hex")).toBe("00000000000000ff");
    expect(put.map(({ name }) => name).toSorted()).toEqual(["apply", "etcdserverpb.KV/Put", "raft"]);
    for (const inner of put.filter((span) => span !== call)) {
      expect(Buffer.from(inner.parentSpanId)).toEqual(Buffer.from(call?.spanId ?? []));
      expect(inner.endTimeUnixNano).toBeGreaterThanOrEqual(inner.startTimeUnixNano);
      expect(inner.startTimeUnixNano).toBeGreaterThanOrEqual(call?.startTimeUnixNano ?? 0n);
    }
    const reading = ["etcdserverpb.KV/Range", "read index", "read range"];
    expect(
      collector
        .of(traceId(2))
        .map(({ name }) => name)
        .toSorted(),
    ).toEqual(reading);
    expect(collector.of(traceId(3)).find(({ status }) => status !== undefined)?.status).toEqual({
      code: StatusCode.STATUS_CODE_ERROR,
      message: "etcdserver: requested lease not found",
    });
    expect([...collector.services].toSorted()).toEqual(["service.instance.id=m1", "service.name=store"]);
  });

  it("produces no spans if the caller's trace is unsampled, missing or malformed", async () => {
    const before = collector.spans.length;
    await client.put({ key, value: key }, withTraceparent(4, "00"));
    await client.put({ key, value: key });
    await client.put({ key, value: key }, { metadata: { traceparent: "nonsense" } });
    await client.put({ key, value: key }, withTraceparent(5));
    await expect.poll(() => collector.of(traceId(5)).length).toBe(3);
    expect(collector.spans.length).toBe(before + 3);
  });
});

it("exports a batch whose timer fires just before the shutdown", async () => {
  // gRPC compares the deadline of an export with the real time.
  const clock = Object.assign(new ManualClock(), { wallMs: Date.now });
  const config = { address, serviceName: "store", instanceId: "m1", samplingPerMillion: 0 };
  const tracing = new Tracing({ config, clock, random: systemRandom, logger: silentLogger });
  const { kv } = tracing.services({ kv: { put: async () => ({}) } } as unknown as Services);
  const metadata = new Map([["traceparent", [withTraceparent(6).metadata.traceparent]]]);
  await kv.put({} as never, { metadata } as never);
  clock.advance(60_000);
  await tracing.close();
  expect(collector.of(traceId(6))).toHaveLength(1);
});
