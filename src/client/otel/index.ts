/**
 * `litecd/otel`: OpenTelemetry spans and metrics for all clients in the process. Requires `@opentelemetry/api`.
 *
 * @module litecd/otel
 */

// The type declarations need Node's types, and TypeScript 6 does not load those types without this directive.
/// <reference types="node" preserve="true" />
export { type InstrumentOptions, instrument } from "./instrument.js";
