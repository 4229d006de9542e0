/** This file allows for a slow machine, and separates the example from litecd's own tests. */
import { defineConfig } from "vitest/config";

export default defineConfig({ test: { include: ["*.test.js"], testTimeout: 60_000 } });
