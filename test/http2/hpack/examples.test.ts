/** The examples of RFC 7541 Appendix C: the fields of each block, and the table after it. */
import { describe, expect, it } from "vitest";
import { HeaderEncoder } from "../../../src/http2/hpack/encoder.js";
import { decoded, dynamicTable, hex, newDecoder, tableSize } from "./blocks.js";

const firstDate = "Mon, 21 Oct 2013 20:13:21 GMT";
const secondDate = "Mon, 21 Oct 2013 20:13:22 GMT";
const site = "https://www.example.com";
const cookie = "foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1";

/** Parses a header list with one "name value" pair per line. */
const parseFields = (text: string): readonly string[] =>
  text
    .trim()
    .split("\n")
    .flatMap((line) => /^ *(\S+) (.*)$/.exec(line)?.slice(1) ?? []);

const request = (scheme: string, path: string): readonly string[] =>
  parseFields(`:method GET\n :scheme ${scheme}\n :path ${path}\n :authority www.example.com`);

const requests = [
  { fields: request("http", "/"), table: [":authority: www.example.com"] },
  {
    fields: [...request("http", "/"), "cache-control", "no-cache"],
    table: ["cache-control: no-cache", ":authority: www.example.com"],
  },
  {
    fields: [...request("https", "/index.html"), "custom-key", "custom-value"],
    table: ["custom-key: custom-value", "cache-control: no-cache", ":authority: www.example.com"],
  },
];

const responses = [
  {
    fields: [":status", "302", "cache-control", "private", "date", firstDate, "location", site],
    table: [`location: ${site}`, `date: ${firstDate}`, "cache-control: private", ":status: 302"],
  },
  {
    fields: [":status", "307", "cache-control", "private", "date", firstDate, "location", site],
    table: [":status: 307", `location: ${site}`, `date: ${firstDate}`, "cache-control: private"],
  },
  {
    fields: parseFields(`
      :status 200
      cache-control private
      date ${secondDate}
      location ${site}
      content-encoding gzip
      set-cookie ${cookie}`),
    table: [`set-cookie: ${cookie}`, "content-encoding: gzip", `date: ${secondDate}`],
  },
];

const plainRequests = [
  "8286 8441 0f77 7777 2e65 7861 6d70 6c65 2e63 6f6d",
  "8286 84be 5808 6e6f 2d63 6163 6865",
  "8287 85bf 400a 6375 7374 6f6d 2d6b 6579 0c63 7573 746f 6d2d 7661 6c75 65",
];
const huffmanRequests = [
  "8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff",
  "8286 84be 5886 a8eb 1064 9cbf",
  "8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf",
];
const plainResponses = [
  `4803 3330 3258 0770 7269 7661 7465 611d 4d6f 6e2c 2032 3120 4f63 7420 3230 3133 2032 303a 3133 3a32 3120 474d 546e
   1768 7474 7073 3a2f 2f77 7777 2e65 7861 6d70 6c65 2e63 6f6d`,
  "4803 3330 37c1 c0bf",
  `88c1 611d 4d6f 6e2c 2032 3120 4f63 7420 3230 3133 2032 303a 3133 3a32 3220 474d 54c0 5a04 677a 6970 7738 666f 6f3d
   4153 444a 4b48 514b 425a 584f 5157 454f 5049 5541 5851 5745 4f49 553b 206d 6178 2d61 6765 3d33 3630 303b 2076 6572
   7369 6f6e 3d31`,
];
const huffmanResponses = [
  `4882 6402 5885 aec3 771a 4b61 96d0 7abe 9410 54d4 44a8 2005 9504 0b81 66e0 82a6 2d1b ff6e 919d 29ad 1718 63c7 8f0b
   97c8 e9ae 82ae 43d3`,
  "4883 640e ffc1 c0bf",
  `88c1 6196 d07a be94 1054 d444 a820 0595 040b 8166 e084 a62d 1bff c05a 839b d9ab 77ad 94e7 821d d7f2 e6c7 b335 dfdf
   cd5b 3960 d5af 2708 7f36 72c1 ab27 0fb5 291f 9587 3160 65c0 03ed 4ee5 b106 3d50 07`,
];

describe("the examples of RFC 7541", () => {
  it.each([
    ["C.2.1", "400a 6375 7374 6f6d 2d6b 6579 0d63 7573 746f 6d2d 6865 6164 6572", "custom-key: custom-header", 1],
    ["C.2.2", "040c 2f73 616d 706c 652f 7061 7468", ":path: /sample/path", 0],
    ["C.2.3", "1008 7061 7373 776f 7264 0673 6563 7265 74", "password: secret", 0],
    ["C.2.4", "82", ":method: GET", 0],
  ])("%s, a single field", (_section, digits, field, tableEntries) => {
    const decoder = newDecoder();
    const [name, value] = decoder.decode(hex(digits));
    expect(`${name}: ${value}`).toBe(field);
    expect(dynamicTable(decoder)).toEqual(tableEntries === 1 ? [field] : []);
  });

  it.each([
    ["C.3, requests", plainRequests, requests, 4096],
    ["C.4, requests with Huffman coding", huffmanRequests, requests, 4096],
    ["C.5, responses with evictions", plainResponses, responses, 256],
    ["C.6, responses with Huffman coding and evictions", huffmanResponses, responses, 256],
  ])("%s", (_section, blocks, expected, tableBytes) => {
    const decoder = newDecoder();
    decoded(decoder, tableSize(tableBytes));
    for (const [at, digits] of blocks.entries()) {
      expect(decoder.decode(hex(digits))).toEqual(expected[at]?.fields);
      expect(dynamicTable(decoder)).toEqual(expected[at]?.table);
    }
  });

  it("C.4.1 and C.4.2, produced by the encoder", () => {
    const encoder = new HeaderEncoder();
    const written = requests.slice(0, 2).map(({ fields }) => encoder.encode(fields));
    expect(written).toEqual(huffmanRequests.slice(0, 2).map(hex));
  });
});
