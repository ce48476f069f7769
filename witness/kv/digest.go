package kv

import (
	"encoding/binary"
	"math/bits"
)

// These constants belong to the rolling digest, which mixes every change into 64 bits with the
// multiply-and-fold step of wyhash. The digest detects replicas that have diverged. It does not
// protect against deliberate collisions.

const (
	mixA = 0xa0761d6478bd642f
	mixB = 0xe7037ed1a0b428db
)

// changeKind identifies the kind of a change in the digest, so that different operations with the
// same arguments give different digests.
type changeKind uint64

const (
	opPut changeKind = iota + 1
	opDelete
	opGrant
	opRevoke
	opMarkDead
	opRevive
	opCompact
	opRestore
)

// mixUint64 returns the digest h with the number v mixed in.
func mixUint64(h, v uint64) uint64 {
	hi, lo := bits.Mul64(h^mixA, v^mixB)
	return hi ^ lo ^ bits.RotateLeft64(h, 29) + v
}

// mixBytes returns the digest h with the length and the content of b mixed in. The last word is
// padded with zeros.
func mixBytes(h uint64, b []byte) uint64 {
	h = mixUint64(h, uint64(len(b)))
	for len(b) >= 8 {
		h = mixUint64(h, binary.LittleEndian.Uint64(b))
		b = b[8:]
	}
	var tail [8]byte
	copy(tail[:], b)
	return mixUint64(h, binary.LittleEndian.Uint64(tail[:]))
}

// digestEvent returns the digest h with the put or the deletion of one key mixed in.
func digestEvent(h uint64, ev Event) uint64 {
	op := opPut
	if ev.Type == Delete {
		op = opDelete
	}
	h = mixUint64(mixUint64(h, uint64(op)), uint64(ev.KV.ModRevision))
	h = mixBytes(h, ev.KV.Key)
	if op == opDelete {
		return h
	}
	h = mixBytes(h, ev.KV.Value)
	return mixUint64(mixUint64(mixUint64(h, uint64(ev.KV.CreateRevision)), uint64(ev.KV.Version)), uint64(ev.KV.Lease))
}

// digestNumbers returns the digest h with a change mixed in that one or two numbers describe, such
// as a lease operation or a compaction.
func digestNumbers(h uint64, op changeKind, a, b int64) uint64 {
	return mixUint64(mixUint64(mixUint64(h, uint64(op)), uint64(a)), uint64(b))
}
