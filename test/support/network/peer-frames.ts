/** Encodes peer frames as single buffers, as a receiver sees them. */
import { encodeFrameChunks, type FrameContent } from "../../../src/server/peer/raft-message-codec.js";

/** Encodes a frame, preceded by `headroomBytes` unused bytes. */
export function encodeFrame(content: FrameContent, headroomBytes = 0): Buffer {
  const chunks = encodeFrameChunks(content, headroomBytes);
  return chunks.length === 1 ? chunks[0] : Buffer.concat(chunks);
}
