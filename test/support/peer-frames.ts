/** Frames between members as single buffers, the way a receiver sees them. */
import { encodeFramePieces, type FrameContent } from "../../src/server/peer/frames.js";

/** A frame with `room` bytes left free in front of it. */
export function encodeFrame(content: FrameContent, room = 0): Buffer {
  const pieces = encodeFramePieces(content, room);
  return pieces.length === 1 ? pieces[0] : Buffer.concat(pieces);
}
