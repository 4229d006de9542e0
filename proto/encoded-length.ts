/** Computes the encoded length of a protobuf message without copying its keys and values. */
import { BinaryWriter } from "@bufbuild/protobuf/wire";

/** Writes tags and numbers as usual, but only counts bytes fields and finished nested messages. */
class CountingWriter extends BinaryWriter {
  private counted = 0;
  /** Lengths of the enclosing messages so far. */
  private readonly outer: number[] = [];

  override raw(chunk: Uint8Array): this {
    this.counted += chunk.length;
    return this;
  }

  override fork(): this {
    this.outer.push(this.takeLength());
    return this;
  }

  override join(): this {
    const length = this.takeLength();
    this.counted = (this.outer.pop() ?? 0) + length;
    return this.uint32(length);
  }

  takeLength(): number {
    const length = this.finish().length + this.counted;
    this.counted = 0;
    return length;
  }
}

/** Returns the encoded length. Meant for messages with a few large fields; with many small nested messages, encoding is faster. */
export function encodedLength(write: (writer: BinaryWriter) => unknown): number {
  const writer = new CountingWriter();
  write(writer);
  return writer.takeLength();
}
