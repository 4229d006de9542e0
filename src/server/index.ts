/**
 * Public API of the server: runs a member inside the current process.
 *
 * @module litecd/server
 */

// Since TypeScript 6 the types of Node have to be asked for.
/// <reference types="node" preserve="true" />
export type { ServerConfig } from "./config/config.js";
export { defaultConfig, parseConfig } from "./config/parse.js";
export { createLogger, type Logger, silentLogger } from "./runtime/logger.js";
export { type RunningServer, type StartOptions, startServer } from "./server.js";
