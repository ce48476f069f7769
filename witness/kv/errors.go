package kv

import "errors"

// The text of these errors is part of the protocol, because clients such as Patroni recognize an
// error by its exact string. The source is api/v3rpc/rpctypes in etcd.
var (
	// ErrEmptyKey means that a request has no key.
	ErrEmptyKey = errors.New("etcdserver: key is not provided")
	// ErrKeyNotFound means that a put with ignore_value or ignore_lease refers to a missing key. It
	// is also returned for a transaction operation that does not contain exactly one request.
	ErrKeyNotFound = errors.New("etcdserver: key not found")
	// ErrValueProvided means that a put has both ignore_value and a value.
	ErrValueProvided = errors.New("etcdserver: value is provided")
	// ErrLeaseProvided means that a put has both ignore_lease and a lease.
	ErrLeaseProvided = errors.New("etcdserver: lease is provided")
	// ErrTooManyOps means that a transaction has more compares or operations than [Limits] allows.
	ErrTooManyOps = errors.New("etcdserver: too many operations in txn request")
	// ErrDuplicateKey means that a transaction could change one key twice.
	ErrDuplicateKey = errors.New("etcdserver: duplicate key given in txn request")
	// ErrInvalidSort means that the sort order or the sort target is unknown.
	ErrInvalidSort = errors.New("etcdserver: invalid sort option")
	// ErrTooLarge means that the request has more bytes than [Limits] allows.
	ErrTooLarge = errors.New("etcdserver: request is too large")
	// ErrNoSpace means that the key space has reached its quota (see [Store.Size]).
	ErrNoSpace = errors.New("etcdserver: mvcc: database space exceeded")
	// ErrCompacted means that a compaction has discarded the requested revision.
	ErrCompacted = errors.New("etcdserver: mvcc: required revision has been compacted")
	// ErrFutureRevision means that the requested revision does not exist yet.
	ErrFutureRevision = errors.New("etcdserver: mvcc: required revision is a future revision")
	// ErrLeaseNotFound means that the lease does not exist or is dead (see [Store.MarkLeaseDead]).
	ErrLeaseNotFound = errors.New("etcdserver: requested lease not found")
	// ErrLeaseExists means that the lease ID is already in use.
	ErrLeaseExists = errors.New("etcdserver: lease already exists")
	// ErrLeaseTTLTooLarge means that the TTL exceeds [MaxLeaseTTL] seconds.
	ErrLeaseTTLTooLarge = errors.New("etcdserver: too large lease TTL")
)
