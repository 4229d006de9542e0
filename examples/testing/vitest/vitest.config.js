/** litecd needs no special settings. This file only separates the example from litecd's own tests. */
import { defineConfig } from "vitest/config";

export default defineConfig({ test: { include: ["*.test.js"] } });
