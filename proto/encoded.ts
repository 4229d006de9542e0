/** Protobuf encoding with one reused writer. Encoding is synchronous, and allocating a buffer per message costs more than writing it. */
import { BinaryWriter } from "@bufbuild/protobuf/wire";

/** A writer that grows beyond this size is discarded. */
const writerBytesMax = 1 << 20;

type Encoded = (write: (writer: BinaryWriter) => { finish(): Uint8Array<ArrayBuffer> }) => Uint8Array<ArrayBuffer>;

/** Returns an encode function that reuses a writer created by `makeWriter`. */
export function createEncoder(makeWriter: () => BinaryWriter): Encoded {
  // Created lazily, because the application may configure protobuf's text encoding after this module loads.
  let writer: BinaryWriter | undefined;
  return (write) => {
    let bytes: Uint8Array<ArrayBuffer> | undefined;
    writer ??= makeWriter();
    try {
      bytes = write(writer).finish();
      return bytes;
    } finally {
      // After an error, the writer still holds a partial message.
      if (bytes === undefined || bytes.length > writerBytesMax) writer = undefined;
    }
  };
}

/** Runs `write` and returns the encoded bytes in a new buffer. */
export const encoded: Encoded = createEncoder(() => new BinaryWriter());
