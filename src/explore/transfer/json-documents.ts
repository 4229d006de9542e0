/**
 * Keys as other programs print them: the answer of `etcdctl get -w json` or of the gateway, in one line or in many, or a list of keys out of
 * it. Such a document can be as large as a store, so it is read key by key.
 */
import { InputError } from "../../base/go.js";

/** An object of the document, and the line in which it ends. */
export interface Item {
  readonly text: string;
  readonly line: number;
}

/** How a text begins that is no line of an export. undefined as long as it is too short to tell. */
export function isDocument(start: string): boolean | undefined {
  const text = start.trimStart();
  if (text.startsWith("[")) return true;
  const [, name, end] = /^\{\s*"(\w*)("?)/.exec(text) ?? [];
  if (end === '"') return ["header", "kvs", "more", "count"].includes(name ?? "");
  return /^(?:\{\s*(?:"\w*)?)?$/.test(text) ? undefined : false;
}

const [quote, backslash, lineFeed] = [0x22, 0x5c, 0x0a];
const [openBrace, closeBrace, openBracket, closeBracket] = [0x7b, 0x7d, 0x5b, 0x5d];

/** Finds the objects in the list of a document: the outermost one, or that of the member "kvs". */
export class ItemReader {
  private line = 1;
  private depth = 0;
  private isInText = false;
  private isEscaped = false;
  /** The last text at the first level, up to the length of a name that matters. */
  private name = "";
  /** The depth inside of the list; 0 outside of it. */
  private listDepth = 0;
  /** What there is of an object that goes on in the next chunk. */
  private held: Uint8Array[] = [];
  private heldBytes = 0;
  private readonly bytesMax: number;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Throws InputError for an object that is too large. */
  take(chunk: Uint8Array): readonly Item[] {
    const items: Item[] = [];
    let start = this.held.length > 0 ? 0 : -1;
    for (let at = 0; at < chunk.length; at++) {
      const byte = chunk[at];
      if (byte === lineFeed) this.line++;
      if (this.isInText) this.inText(byte ?? 0);
      else if (byte === quote) {
        this.isInText = true;
        if (this.depth === 1) this.name = "";
      } else if (byte === openBrace || byte === openBracket) {
        if (byte === openBrace && this.depth === this.listDepth && this.listDepth > 0) start = at;
        if (
          byte === openBracket &&
          (this.depth === 0 || (this.depth === 1 && this.name === "kvs" && this.listDepth === 0))
        ) {
          this.listDepth = this.depth + 1;
        }
        this.depth++;
      } else if (byte === closeBrace || byte === closeBracket) {
        this.depth--;
        if (byte === closeBracket && this.depth < this.listDepth) this.listDepth = 0;
        if (byte !== closeBrace || start === -1 || this.depth !== this.listDepth) continue;
        items.push({ text: Buffer.concat([...this.held, chunk.subarray(start, at + 1)]).toString(), line: this.line });
        [this.held, this.heldBytes, start] = [[], 0, -1];
      }
    }
    if (start !== -1) {
      this.held.push(Uint8Array.from(chunk.subarray(start)));
      this.heldBytes += chunk.length - start;
      if (this.heldBytes > this.bytesMax) throw new InputError(`has an object of more than ${this.bytesMax} bytes`);
    }
    return items;
  }

  /** The line in which a document was cut off; undefined if it is whole. */
  get cutIn(): number | undefined {
    return this.depth === 0 && !this.isInText ? undefined : this.line;
  }

  private inText(byte: number): void {
    if (this.isEscaped) this.isEscaped = false;
    else if (byte === backslash) this.isEscaped = true;
    else if (byte === quote) this.isInText = false;
    else if (this.depth === 1 && this.name.length < 4) this.name += String.fromCharCode(byte);
  }
}

const base64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/;

/** A key as etcd puts it into JSON, with its bytes in base64; undefined for an object that is something else. */
export function keyOf(text: string) {
  const members = JSON.parse(text) as Readonly<Record<string, unknown>>;
  const { key, value = "" } = members;
  const isKey = typeof key === "string" && typeof value === "string" && "mod_revision" in members;
  if (!isKey || key === "" || !base64.test(key) || !base64.test(value)) return undefined;
  // Ids of leases have more digits than a number of JavaScript.
  const [, lease = "0"] = /"lease"\s*:\s*"?(-?\d+)/.exec(text) ?? [];
  return {
    kind: "key" as const,
    key: Buffer.from(key, "base64"),
    value: Buffer.from(value, "base64"),
    lease: BigInt(lease),
    createRevision: BigInt(numberIn(members, "create_revision")),
    modRevision: BigInt(numberIn(members, "mod_revision")),
    version: numberIn(members, "version"),
  };
}

/** The gateway has numbers of 64 bits as text. */
function numberIn(members: Readonly<Record<string, unknown>>, name: string): number {
  const value = Number(members[name] ?? 0);
  if (Number.isSafeInteger(value)) return value;
  throw new InputError(`has no whole number under ${name}`);
}
