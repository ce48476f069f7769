//go:build integration

package etcdapi_test

import pb "go.etcd.io/etcd/api/v3/etcdserverpb"

// The random requests use at most twelve keys, including the marker. etcd's sort is stable only up
// to twelve elements, so with more keys it could order equal elements differently from ours.
const (
	keyCount = 11
	maxLease = 5
)

// marker is a key in the range of every watch. Writing it marks the point up to which events are
// compared.
var marker = []byte("~")

func (p *serverPair) randomKey() []byte { return []byte{'a' + byte(p.random.IntN(keyCount))} }

func (p *serverPair) randomRangeEnd() []byte {
	switch p.random.IntN(4) {
	case 0:
		return p.randomKey() // This end may be before the start of the range.
	case 1:
		return []byte{0}
	}
	return nil
}

// randomLeaseID returns 0, an ID that may exist, or an ID that never exists.
func (p *serverPair) randomLeaseID() int64 { return p.random.Int64N(maxLease + 2) }

// randomRevision returns 0, or a recent, past or future revision.
func (p *serverPair) randomRevision() int64 {
	switch p.random.IntN(4) {
	case 0:
		return p.rev + 1 - p.random.Int64N(3)
	case 1:
		return max(0, p.rev-p.random.Int64N(40))
	}
	return 0
}

// randomRevisionBound returns a value for a revision filter. It is usually 0, which means no
// filter.
func (p *serverPair) randomRevisionBound() int64 {
	if p.random.IntN(4) > 0 {
		return 0
	}
	return max(0, p.rev-p.random.Int64N(15))
}

func (p *serverPair) randomValue() []byte {
	return [][]byte{nil, []byte("x"), []byte("y"), {0, 0xff}}[p.random.IntN(4)]
}

func (p *serverPair) randomRange() *pb.RangeRequest {
	r := &pb.RangeRequest{
		Key:               p.randomKey(),
		RangeEnd:          p.randomRangeEnd(),
		Revision:          p.randomRevision(),
		Limit:             int64(max(0, p.random.IntN(8)-3)),
		SortOrder:         pb.RangeRequest_SortOrder(p.random.IntN(3)),
		SortTarget:        pb.RangeRequest_SortTarget(p.random.IntN(5)),
		MinModRevision:    p.randomRevisionBound(),
		MaxModRevision:    p.randomRevisionBound(),
		MinCreateRevision: p.randomRevisionBound(),
		MaxCreateRevision: p.randomRevisionBound(),
		KeysOnly:          p.random.IntN(4) == 0,
		CountOnly:         p.random.IntN(8) == 0,
		Serializable:      p.random.IntN(3) == 0,
	}
	if p.random.IntN(60) == 0 {
		r.Key = nil
	}
	return r
}

func (p *serverPair) randomPut() *pb.PutRequest {
	put := &pb.PutRequest{Key: p.randomKey(), Value: p.randomValue(), PrevKv: p.random.IntN(2) == 0}
	if p.random.IntN(3) == 0 {
		put.Lease = p.randomLeaseID()
	}
	put.IgnoreValue, put.IgnoreLease = p.random.IntN(10) == 0, p.random.IntN(10) == 0
	if p.random.IntN(40) == 0 {
		put.Key = nil
	}
	return put
}

func (p *serverPair) randomDelete() *pb.DeleteRangeRequest {
	d := &pb.DeleteRangeRequest{Key: p.randomKey(), PrevKv: p.random.IntN(2) == 0}
	switch n := p.random.IntN(30); {
	case n < 10:
		d.RangeEnd = []byte{d.Key[0] + byte(p.random.IntN(4))}
	case n == 10:
		d.Key, d.RangeEnd = []byte("h"), []byte{0}
	case n == 11:
		d.Key = nil
	}
	return d
}

func (p *serverPair) randomWriteOp() *pb.RequestOp {
	if p.random.IntN(3) == 0 {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: p.randomDelete()}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: p.randomPut()}}
}

// randomOp returns an operation for a transaction, with at most depth levels of nested
// transactions.
func (p *serverPair) randomOp(depth int) *pb.RequestOp {
	switch n := p.random.IntN(200); {
	case n == 0:
		return &pb.RequestOp{}
	case n < 20 && depth > 0:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: p.randomTxn(depth - 1)}}
	case n < 80:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: p.randomRange()}}
	}
	op := p.randomWriteOp()
	if d := op.GetRequestDeleteRange(); d != nil && len(d.RangeEnd) == 1 && d.RangeEnd[0] == 0 {
		d.RangeEnd = nil // TestDifferential explains why open-ended deletes are excluded.
	}
	return op
}

func (p *serverPair) randomTxn(depth int) *pb.TxnRequest {
	t := &pb.TxnRequest{}
	for range p.random.IntN(3) {
		t.Compare = append(t.Compare, p.randomCompare())
	}
	for range p.random.IntN(4) {
		t.Success = append(t.Success, p.randomOp(depth))
	}
	for range p.random.IntN(4) {
		t.Failure = append(t.Failure, p.randomOp(depth))
	}
	if p.random.IntN(500) == 0 { // Rarely, the number of operations is just above or below the limit.
		for range 124 + p.random.IntN(6) {
			t.Success = append(t.Success, &pb.RequestOp{
				Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: p.randomKey()}},
			})
		}
	}
	return t
}

func (p *serverPair) randomCompare() *pb.Compare {
	c := &pb.Compare{
		Key:      p.randomKey(),
		RangeEnd: p.randomRangeEnd(),
		Result:   pb.Compare_CompareResult(p.random.IntN(4)),
	}
	old := max(0, p.rev-p.random.Int64N(20)) * p.random.Int64N(2)
	switch c.Target = pb.Compare_CompareTarget(p.random.IntN(5)); c.Target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: p.random.Int64N(6)}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: old}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: old}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: p.randomValue()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: p.randomLeaseID()}
	}
	if p.random.IntN(30) == 0 {
		c.TargetUnion = nil // A missing operand means zero.
	}
	return c
}

func (p *serverPair) randomGrant() *pb.LeaseGrantRequest {
	ttl := int64(100_000 + p.random.IntN(1000))
	if p.random.IntN(20) == 0 {
		ttl = 9_000_000_000 + int64(p.random.IntN(2))
	}
	// The ID is never 0, because each server would then choose its own.
	return &pb.LeaseGrantRequest{ID: 1 + p.random.Int64N(maxLease), TTL: ttl}
}
