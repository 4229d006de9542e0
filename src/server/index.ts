/**
 * Public API of the server: runs a member inside the current process.
 *
 * @module litecd/server
 */

// TypeScript 6 and later load Node's types only when they are referenced explicitly.
/// <reference types="node" preserve="true" />

export { createLogger, type Logger, silentLogger } from "../runtime/logger.js";
export type { BackupConfig, ServerConfig } from "./config/config.js";
export { defaultConfig, parseConfig } from "./config/parse.js";
export { type RunningServer, type StartOptions, startServer } from "./server.js";
