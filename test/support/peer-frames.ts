/** Encodes peer frames as single buffers, as a receiver sees them. */
import { encodeFramePieces, type FrameContent } from "../../src/server/peer/frames.js";

/** Encodes a frame, preceded by `room` unused bytes. */
export function encodeFrame(content: FrameContent, room = 0): Buffer {
  const pieces = encodeFramePieces(content, room);
  return pieces.length === 1 ? pieces[0] : Buffer.concat(pieces);
}
