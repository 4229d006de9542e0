/** The `protobuf` output format: the encoded response message. The messages of a stream are written without delimiters. */
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { type HeaderOnly, type Printer, partEdges, type ResultOf } from "./results.js";

/** The printer of `-w protobuf`. */
export const protobufPrinter: Printer = {
  range: (part) => rangePart(part),
  put: ({ response }) => rpc.PutResponse.encode(response).finish(),
  deleteRange: ({ response }) => rpc.DeleteRangeResponse.encode(response).finish(),
  txn: ({ response }) => rpc.TxnResponse.encode(response).finish(),
  watch: ({ response }) => {
    const { header, events, compactRevision, canceled, created } = response;
    return rpc.WatchResponse.encode(
      rpc.WatchResponse.fromPartial({ ...(header && { header }), events, compactRevision, canceled, created }),
    ).finish();
  },
  // etcdctl prints only the header for the four lease responses. Their Go structs embed the header and so inherit its Marshal method.
  leaseGrant: ({ response }) => encodeHeaderOnly(response),
  leaseTimeToLive: ({ response }) => encodeHeaderOnly(response),
  leaseList: ({ response }) => encodeHeaderOnly(response),
  leaseKeepAlive: ({ response }) => encodeHeaderOnly(response),
  alarm: ({ response }) => rpc.AlarmResponse.encode(response).finish(),
  memberList: ({ response }) => rpc.MemberListResponse.encode(response).finish(),
  memberAdd: ({ response }) => rpc.MemberAddResponse.encode(response).finish(),
  memberChange: ({ response }) => rpc.MemberListResponse.encode(response).finish(),
  moveLeader: ({ response }) => rpc.MoveLeaderResponse.encode(response).finish(),
  roleGet: ({ response }) => rpc.AuthRoleGetResponse.encode(response).finish(),
  roleList: ({ response }) => rpc.AuthRoleListResponse.encode(response).finish(),
  userGet: ({ response }) => rpc.AuthUserGetResponse.encode(response).finish(),
  userList: ({ response }) => rpc.AuthUserListResponse.encode(response).finish(),
  authStatus: ({ response }) => rpc.AuthStatusResponse.encode(response).finish(),
  downgrade: ({ response }) => rpc.DowngradeResponse.encode(response).finish(),
  // A `change` response has only one field, `header` (field 1). PutResponse has the same field 1, so it produces the same bytes.
  change: ({ response }) => rpc.PutResponse.encode({ header: response.header, prevKv: undefined }).finish(),
};

function encodeHeaderOnly({ header }: HeaderOnly): Uint8Array {
  return header === undefined ? new Uint8Array() : rpc.ResponseHeader.encode(header).finish();
}

/**
 * Encodes one part of a large range that is printed incrementally. Concatenating the parts gives the encoding of the whole response,
 * because fields are encoded in field-number order.
 */
function rangePart({ response, ...part }: ResultOf<"range">): Uint8Array {
  const { begins, ends } = partEdges(part);
  const { header, kvs, more, count } = response;
  const totals = ends ? { more, count } : { more: false, count: 0n };
  return rpc.RangeResponse.encode({ header: begins ? header : undefined, kvs, ...totals }).finish();
}
