/**
 * `litecd/otel`: OpenTelemetry spans and metrics for all clients in the process. Requires `@opentelemetry/api`.
 *
 * @module litecd/otel
 */

// The declarations need Node's types, which TypeScript 6 loads only on request.
/// <reference types="node" preserve="true" />
export { type InstrumentOptions, instrument } from "./instrument.js";
