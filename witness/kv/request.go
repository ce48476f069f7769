package kv

// KeyValue is one version of a key. It must not be modified.
type KeyValue struct {
	Key   []byte `json:"k"`
	Value []byte `json:"v,omitempty"`
	// CreateRevision is the revision at which the key was most recently created.
	CreateRevision int64 `json:"c,omitempty"`
	ModRevision    int64 `json:"m,omitempty"` // ModRevision is the revision of the last change.
	// Version is 1 when the key is created, and increases with each put.
	Version int64 `json:"n,omitempty"`
	Lease   int64 `json:"l,omitempty"` // Lease is the ID of the key's lease, or 0 for none.
}

// EventType is the kind of change to a key. The numbers are those of mvccpb.Event.
type EventType int

// These are the event types.
const (
	Put EventType = iota
	Delete
)

// Event is one change of one key.
type Event struct {
	Type EventType `json:"t,omitempty"`
	// KV is the new version. For Delete, it has only Key and ModRevision.
	KV *KeyValue `json:"kv"`
	// Prev is the previous version, or nil if there was none or it has been compacted.
	Prev *KeyValue `json:"p,omitempty"`
}

// SortOrder is the order of a range result. The numbers are those of etcdserverpb.RangeRequest.
type SortOrder int

// These are the sort orders.
const (
	SortNone SortOrder = iota
	SortAscend
	SortDescend
)

// SortTarget is the field to sort by. The numbers are those of etcdserverpb.RangeRequest.
type SortTarget int

// These are the sort targets.
const (
	SortByKey SortTarget = iota
	SortByVersion
	SortByCreate
	SortByMod
	SortByValue
)

// RangeRequest reads one key (RangeEnd empty), the keys in [Key, RangeEnd), or all
// keys from Key on (RangeEnd is one zero byte).
type RangeRequest struct {
	Key      []byte `json:"k"`
	RangeEnd []byte `json:"e,omitempty"`
	// Revision is the revision to read. A value of 0 or less means the current revision.
	Revision int64 `json:"rev,omitempty"`
	// Limit is the maximum number of keys to return. A value of 0 or less means no limit.
	Limit int64 `json:"limit,omitempty"`

	SortOrder  SortOrder  `json:"order,omitempty"`
	SortTarget SortTarget `json:"target,omitempty"`

	// These fields bound the revisions of the returned keys. A value of 0 means no bound.
	MinModRevision    int64 `json:"minMod,omitempty"`
	MaxModRevision    int64 `json:"maxMod,omitempty"`
	MinCreateRevision int64 `json:"minCreate,omitempty"`
	MaxCreateRevision int64 `json:"maxCreate,omitempty"`

	KeysOnly  bool `json:"keysOnly,omitempty"`
	CountOnly bool `json:"countOnly,omitempty"`
}

// RangeResult is the response to a RangeRequest.
type RangeResult struct {
	KVs  []*KeyValue `json:"kvs,omitempty"`
	More bool        `json:"more,omitempty"` // More reports that the limit has excluded some keys.
	// Count is the number of keys in the range, regardless of the limit and the revision bounds.
	Count    int64 `json:"count,omitempty"`
	Revision int64 `json:"rev"` // Revision is the current revision, even if an older one was read.
}

// PutRequest writes one key.
type PutRequest struct {
	Key   []byte `json:"k"`
	Value []byte `json:"v,omitempty"`
	// Lease is the ID of the lease to attach the key to. 0 detaches the key from its lease.
	Lease       int64 `json:"l,omitempty"`
	PrevKV      bool  `json:"prev,omitempty"`
	IgnoreValue bool  `json:"keepValue,omitempty"` // IgnoreValue keeps the current value.
	IgnoreLease bool  `json:"keepLease,omitempty"` // IgnoreLease keeps the current lease.
}

// PutResult is the response to a PutRequest.
type PutResult struct {
	Revision int64 `json:"rev"`
	// Prev is the previous version. It is set only if the request has PrevKV.
	Prev *KeyValue `json:"p,omitempty"`
}

// DeleteRequest deletes one key or a range. Key and RangeEnd are as in RangeRequest.
type DeleteRequest struct {
	Key      []byte `json:"k"`
	RangeEnd []byte `json:"e,omitempty"`
	PrevKV   bool   `json:"prev,omitempty"`
}

// DeleteResult is the response to a DeleteRequest.
type DeleteResult struct {
	Revision int64 `json:"rev"`
	Deleted  int64 `json:"n,omitempty"`
	// Prev holds the deleted versions. It is set only if the request has PrevKV.
	Prev []*KeyValue `json:"p,omitempty"`
}

// CompareResult is the relation that the stored value must have to the given value. The numbers are
// those of etcdserverpb.Compare.
type CompareResult int

// These are the relations that a Compare can require.
const (
	Equal CompareResult = iota
	Greater
	Less
	NotEqual
)

// CompareTarget is the field that is compared. The numbers are those of etcdserverpb.Compare.
type CompareTarget int

// These are the fields that can be compared.
const (
	CompareVersion CompareTarget = iota
	CompareCreate
	CompareMod
	CompareValue
	CompareLease
)

// Compare is one condition of a transaction. For a range, it must hold for every key. If no key
// matches, the numeric fields compare as 0, and a comparison of the value is false.
type Compare struct {
	Key      []byte        `json:"k"`
	RangeEnd []byte        `json:"e,omitempty"`
	Target   CompareTarget `json:"t,omitempty"`
	Result   CompareResult `json:"r,omitempty"`
	Value    []byte        `json:"v,omitempty"` // Value is the operand for CompareValue.
	Number   int64         `json:"n,omitempty"` // Number is the operand for all other targets.
}

// Op is one operation of a transaction: exactly one field is set.
type Op struct {
	Range  *RangeRequest  `json:"range,omitempty"`
	Put    *PutRequest    `json:"put,omitempty"`
	Delete *DeleteRequest `json:"del,omitempty"`
	Txn    *TxnRequest    `json:"txn,omitempty"`
}

// TxnRequest is a transaction: if all compares hold the Success operations are run,
// otherwise those of Failure. A single put or delete is a transaction without
// compares. Its JSON form is what the replicated log stores.
type TxnRequest struct {
	Compare []Compare `json:"if,omitempty"`
	Success []Op      `json:"then,omitempty"`
	Failure []Op      `json:"else,omitempty"`
}

// OpResult is the response to one Op. The field that is set corresponds to that of the Op.
type OpResult struct {
	Range  *RangeResult  `json:"range,omitempty"`
	Put    *PutResult    `json:"put,omitempty"`
	Delete *DeleteResult `json:"del,omitempty"`
	Txn    *TxnResult    `json:"txn,omitempty"`
}

// TxnResult is the response to a TxnRequest.
type TxnResult struct {
	// Revision is the revision after the transaction. It is 0 in the result of a nested
	// transaction, for which etcd also sends an empty header.
	Revision  int64      `json:"rev,omitempty"`
	Succeeded bool       `json:"ok,omitempty"`
	Responses []OpResult `json:"res,omitempty"`
}

// PutTxn returns a transaction that consists of a single put.
func PutTxn(r PutRequest) TxnRequest { return TxnRequest{Success: []Op{{Put: &r}}} }

// DeleteTxn returns a transaction that consists of a single delete.
func DeleteTxn(r DeleteRequest) TxnRequest { return TxnRequest{Success: []Op{{Delete: &r}}} }

// PrefixEnd returns the RangeEnd that selects all keys that begin with prefix. It increments the
// last byte below 0xff and cuts off the rest. If there is no such byte, the range has no upper
// bound.
func PrefixEnd(prefix string) string {
	b := []byte(prefix)
	for i := len(b) - 1; i >= 0; i-- {
		if b[i] < 0xff {
			b[i]++
			return string(b[:i+1])
		}
	}
	return fromKey
}
