/** The sample config file shows the real defaults, and every option in it is valid. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { sampleConfig } from "../../../scripts/man/sample-config.js";
import { flags } from "../../../src/server/config/flags.js";
import { defaultConfig } from "../../../src/server/config/parse.js";
import { configOf, file, warningsOf } from "./parse.js";

const sample = sampleConfig();
/** The sample with every option uncommented. */
const uncommented = sample.replaceAll(/^#(?=\S| {2}.*:)/gm, "");

describe("the sample config file", () => {
  it("matches the copy in deploy/ that npm run man generates", () => {
    const path = fileURLToPath(new URL("../../../deploy/litecd.conf.yml", import.meta.url));
    expect(readFileSync(path, "utf8")).toBe(sample);
  });

  it("yields the default config, with one option or every option uncommented", () => {
    for (const content of [sample.replace("#name:", "name:"), uncommented]) {
      expect(configOf("--config-file c.yaml", file(content))).toEqual(defaultConfig());
      expect(warningsOf("--config-file c.yaml", file(content))).toEqual([]);
    }
  });

  it("lists every flag that has an effect and is allowed in a config file", () => {
    const effective = Object.values(flags).filter(({ isIgnored }) => !isIgnored);
    expect(uncommented.match(/^ *[a-z-]+: \S.*# /gm)).toHaveLength(
      effective.length - ["config-file", "dev", "dev-port"].length,
    );
  });
});
