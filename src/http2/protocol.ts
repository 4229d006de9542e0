/** RFC 9113 constants (frame types, flags, settings and error codes), SETTINGS parsing, and ConnectionError. */

export const frameType = {
  data: 0,
  headers: 1,
  priority: 2,
  resetStream: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;

export const flag = { endStream: 1, ack: 1, endHeaders: 4, padded: 8, priority: 32 } as const;

export const setting = {
  headerTableSize: 1,
  enablePush: 2,
  maxConcurrentStreams: 3,
  initialWindowSize: 4,
  maxFrameSize: 5,
  maxHeaderListSize: 6,
} as const;

export const errorCode = {
  noError: 0,
  protocolError: 1,
  internalError: 2,
  flowControlError: 3,
  settingsTimeout: 4,
  streamClosed: 5,
  frameSizeError: 6,
  refusedStream: 7,
  cancel: 8,
  compressionError: 9,
  connectError: 10,
  enhanceYourCalm: 11,
  inadequateSecurity: 12,
  http11Required: 13,
} as const;

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly streamId: number;
  /** A view of the receive buffer. */
  readonly payload: Buffer;
}

/** The connection preface that every client sends first. */
export const clientPreface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");

export const frameHeaderBytes = 9;
/** The default maximum size of a frame payload. This implementation never negotiates a larger size. */
export const framePayloadBytes = 16_384;
/** The maximum value of both a flow-control window and a stream id. */
export const int31Max = 2 ** 31 - 1;
/** The initial flow-control window of a connection and its streams. */
export const windowBytesDefault = 65_535;

/** A protocol violation by the peer that ends the connection. `code` is sent in GOAWAY. */
export class ConnectionError extends Error {
  override readonly name = "ConnectionError";
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** Returns the RFC name of an error code. */
export function errorCodeName(code: number): string {
  const [name] = Object.entries(errorCode).find(([, value]) => value === code) ?? [`code ${code}`];
  return name.replace(/[A-Z0-9]+/g, (part) => `_${part}`).toUpperCase();
}

/** One parameter of a SETTINGS frame (RFC 9113 6.5). */
export type Setting = readonly [id: number, value: number];

const settingBytes = 6;
/** Maximum number of settings in a frame. The RFC defines six. */
const settingsMax = 32;

export function settingsPayload(settings: readonly Setting[]): Buffer {
  const payload = Buffer.allocUnsafe(settingBytes * settings.length);
  settings.forEach(([id, value], at) => payload.writeUInt32BE(value, payload.writeUInt16BE(id, settingBytes * at)));
  return payload;
}

/** Whether the frame is a valid first frame: SETTINGS without the ACK flag. */
export function isInitialSettings({ type, flags }: Frame): boolean {
  return type === frameType.settings && (flags & flag.ack) === 0;
}

/** Parses the settings of a frame, in order. Throws a ConnectionError if any setting is invalid. */
export function readSettings({ payload }: Frame): readonly Setting[] {
  const count = payload.length / settingBytes;
  if (!Number.isInteger(count)) throw new ConnectionError(errorCode.frameSizeError, "SETTINGS has an invalid length");
  if (count > settingsMax)
    throw new ConnectionError(errorCode.enhanceYourCalm, `too many settings in one frame: ${count}`);
  return Array.from({ length: count }, (_, index) => {
    const at = settingBytes * index;
    return validateSetting([payload.readUInt16BE(at), payload.readUInt32BE(at + 2)]);
  });
}

function validateSetting([id, value]: Setting): Setting {
  if (id === setting.initialWindowSize && value > int31Max) {
    throw new ConnectionError(errorCode.flowControlError, `initial window size ${value} exceeds the maximum`);
  }
  const isValid =
    (id !== setting.enablePush || value <= 1) && (id !== setting.maxFrameSize || (value >= 16_384 && value < 2 ** 24));
  if (!isValid) throw new ConnectionError(errorCode.protocolError, `invalid value ${value} for HTTP/2 setting ${id}`);
  return [id, value];
}
