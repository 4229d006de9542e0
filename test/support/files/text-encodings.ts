/** The text encodings of Windows editors and shells, for tests of code that reads user-written files. */

/** Encoders that start the text with a byte order mark. */
export const markedEncodings: readonly (readonly [name: string, encode: (text: string) => Buffer])[] = [
  ["UTF-8 with a byte order mark", (text) => Buffer.from(`\uFEFF${text}`, "utf8")],
  ["UTF-16, little endian", (text) => Buffer.from(`\uFEFF${text}`, "utf16le")],
  ["UTF-16, big endian", (text) => Buffer.from(`\uFEFF${text}`, "utf16le").swap16()],
];
