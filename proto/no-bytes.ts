/** The shared default value of bytes fields. Sharing is safe because an empty array cannot be modified. */
export const noBytes: Uint8Array<ArrayBuffer> = new Uint8Array(0);
