// Package lease is the kind of cluster for all that runs in pairs and speaks neither etcd nor qnetd: members acquire, renew and
// release a lease over HTTP, and say with each call how they are. docs/concepts/leases.md has it for users.
//
// It keeps what members reported, and has the rules for who may be granted. That a holder is gone before the next one comes is not
// its doing, but that of [cluster.LeaseBase]. Start at [Call] and [Answer], then [Kind.MayGrant]. The folders below run on the members.
package lease
