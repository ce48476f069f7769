package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/quorate/quorate/witness/kv"
)

func rangeFromProto(r *pb.RangeRequest) kv.RangeRequest {
	return kv.RangeRequest{
		Key: r.Key, RangeEnd: r.RangeEnd, Revision: r.Revision, Limit: r.Limit,
		SortOrder: kv.SortOrder(r.SortOrder), SortTarget: kv.SortTarget(r.SortTarget),
		MinModRevision: r.MinModRevision, MaxModRevision: r.MaxModRevision,
		MinCreateRevision: r.MinCreateRevision, MaxCreateRevision: r.MaxCreateRevision,
		KeysOnly: r.KeysOnly, CountOnly: r.CountOnly,
	}
}

func putFromProto(r *pb.PutRequest) kv.PutRequest {
	return kv.PutRequest{
		Key: r.Key, Value: r.Value, Lease: r.Lease, PrevKV: r.PrevKv,
		IgnoreValue: r.IgnoreValue, IgnoreLease: r.IgnoreLease,
	}
}

func deleteFromProto(r *pb.DeleteRangeRequest) kv.DeleteRequest {
	return kv.DeleteRequest{Key: r.Key, RangeEnd: r.RangeEnd, PrevKV: r.PrevKv}
}

func compareFromProto(c *pb.Compare) kv.Compare {
	out := kv.Compare{
		Key:      c.Key,
		RangeEnd: c.RangeEnd,
		Target:   kv.CompareTarget(c.Target),
		Result:   kv.CompareResult(c.Result),
	}
	// As in etcd, only the field that matches the target is used. If another field is set, the
	// operand is zero.
	switch c.Target {
	case pb.Compare_VERSION:
		out.Number = c.GetVersion()
	case pb.Compare_CREATE:
		out.Number = c.GetCreateRevision()
	case pb.Compare_MOD:
		out.Number = c.GetModRevision()
	case pb.Compare_LEASE:
		out.Number = c.GetLease()
	case pb.Compare_VALUE:
		out.Value = c.GetValue()
	}
	return out
}

// maxTxnDepth bounds the recursion over nested transactions from a client. Package kv has a much
// lower limit.
const maxTxnDepth = 200

// txnFromProto converts an etcd transaction to the form of package kv. depth is the nesting level,
// starting at 0. Beyond maxTxnDepth it returns kv.ErrTooManyOps.
func txnFromProto(t *pb.TxnRequest, depth int) (kv.TxnRequest, error) {
	if depth > maxTxnDepth {
		return kv.TxnRequest{}, kv.ErrTooManyOps
	}
	var out kv.TxnRequest
	for _, c := range t.GetCompare() {
		out.Compare = append(out.Compare, compareFromProto(c))
	}
	var err error
	if out.Success, err = opsFromProto(t.GetSuccess(), depth); err != nil {
		return out, err
	}
	out.Failure, err = opsFromProto(t.GetFailure(), depth)
	return out, err
}

// opsFromProto converts one branch of a transaction. An empty operation stays empty, and is
// rejected by later validation.
func opsFromProto(ops []*pb.RequestOp, depth int) ([]kv.Op, error) {
	out := make([]kv.Op, len(ops))
	for i, op := range ops {
		switch {
		case op.GetRequestRange() != nil:
			out[i].Range = new(rangeFromProto(op.GetRequestRange()))
		case op.GetRequestPut() != nil:
			out[i].Put = new(putFromProto(op.GetRequestPut()))
		case op.GetRequestDeleteRange() != nil:
			out[i].Delete = new(deleteFromProto(op.GetRequestDeleteRange()))
		case op.GetRequestTxn() != nil:
			r, err := txnFromProto(op.GetRequestTxn(), depth+1)
			if err != nil {
				return nil, err
			}
			out[i].Txn = &r
		}
	}
	return out, nil
}

// classifyOps reports whether the operations, including nested ones, contain no write and thus need
// no Raft log entry. It also reports whether all reads are serializable, that is, accept possibly
// stale local data.
func classifyOps(ops []*pb.RequestOp) (readOnly, serializable bool) {
	readOnly, serializable = true, true
	for _, op := range ops {
		switch {
		case op.GetRequestRange() != nil:
			serializable = serializable && op.GetRequestRange().Serializable
		case op.GetRequestTxn() != nil:
			for _, list := range [2][]*pb.RequestOp{op.GetRequestTxn().GetSuccess(), op.GetRequestTxn().GetFailure()} {
				nestedReadOnly, nestedSerializable := classifyOps(list)
				readOnly, serializable = readOnly && nestedReadOnly, serializable && nestedSerializable
			}
		default:
			readOnly = false
		}
	}
	return readOnly, serializable
}

func keyValueToProto(k *kv.KeyValue) *mvccpb.KeyValue {
	if k == nil {
		return nil
	}
	return &mvccpb.KeyValue{
		Key: k.Key, Value: k.Value, CreateRevision: k.CreateRevision, ModRevision: k.ModRevision,
		Version: k.Version, Lease: k.Lease,
	}
}

func keyValuesToProto(list []*kv.KeyValue) []*mvccpb.KeyValue {
	out := make([]*mvccpb.KeyValue, len(list))
	for i, k := range list {
		out[i] = keyValueToProto(k)
	}
	return out
}

// revisionHeader returns the header of a response inside a transaction, which has only a revision.
func revisionHeader(rev int64) *pb.ResponseHeader { return &pb.ResponseHeader{Revision: rev} }

func rangeToProto(r *kv.RangeResult, h *pb.ResponseHeader) *pb.RangeResponse {
	return &pb.RangeResponse{Header: h, Kvs: keyValuesToProto(r.KVs), More: r.More, Count: r.Count}
}

func putToProto(r *kv.PutResult, h *pb.ResponseHeader) *pb.PutResponse {
	return &pb.PutResponse{Header: h, PrevKv: keyValueToProto(r.Prev)}
}

func deleteToProto(r *kv.DeleteResult, h *pb.ResponseHeader) *pb.DeleteRangeResponse {
	return &pb.DeleteRangeResponse{Header: h, Deleted: r.Deleted, PrevKvs: keyValuesToProto(r.Prev)}
}

func txnToProto(t *kv.TxnResult, h *pb.ResponseHeader) *pb.TxnResponse {
	out := &pb.TxnResponse{Header: h, Succeeded: t.Succeeded}
	for i := range t.Responses {
		out.Responses = append(out.Responses, opToProto(&t.Responses[i]))
	}
	return out
}

// opToProto converts the result of one operation in a transaction to etcd's form.
func opToProto(r *kv.OpResult) *pb.ResponseOp {
	switch {
	case r.Range != nil:
		return &pb.ResponseOp{
			Response: &pb.ResponseOp_ResponseRange{
				ResponseRange: rangeToProto(r.Range, revisionHeader(r.Range.Revision)),
			},
		}
	case r.Put != nil:
		return &pb.ResponseOp{
			Response: &pb.ResponseOp_ResponsePut{ResponsePut: putToProto(r.Put, revisionHeader(r.Put.Revision))},
		}
	case r.Delete != nil:
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{
			ResponseDeleteRange: deleteToProto(r.Delete, revisionHeader(r.Delete.Revision)),
		}}
	case r.Txn != nil:
		// etcd sends an empty header for a nested transaction.
		return &pb.ResponseOp{
			Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: txnToProto(r.Txn, &pb.ResponseHeader{})},
		}
	}
	return &pb.ResponseOp{}
}

// eventToProto converts a watch event to etcd's form. withPrevKV includes the previous value of the
// key.
func eventToProto(ev kv.Event, withPrevKV bool) *mvccpb.Event {
	out := &mvccpb.Event{Kv: keyValueToProto(ev.KV)}
	if ev.Type == kv.Delete {
		out.Type = mvccpb.Event_DELETE
	}
	if withPrevKV {
		out.PrevKv = keyValueToProto(ev.Prev)
	}
	return out
}
