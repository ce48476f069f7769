package dnsfailover

import (
	"hash/maphash"
	"net/netip"
	"sync"
	"sync/atomic"
)

// limiter limits how many UDP replies per second one network gets for one name, so that spoofed
// queries cannot use the server as an amplifier. This is response rate limiting, as in BIND, Knot
// and NSD. TCP clients and clients with a valid cookie are exempt.
//
// Memory use is fixed. Networks that share a slot reset each other's token bucket, which errs in
// favor of the clients.
type limiter struct {
	rate uint32 // rate is in replies per second. Zero disables the limiter.
	// slots is allocated for the first reply, because many witnesses never receive a query.
	slots         []atomic.Uint64
	allocateSlots sync.Once
	// slip counts the limited replies.
	slip atomic.Uint32
}

const (
	limiterSlots = 1 << 16
	// Every second limited reply is sent empty with the TC bit, so that real clients can retry over
	// TCP.
	slipEvery = 2
	maxTokens = 1<<16 - 1
)

// newLimiter returns a limiter for rate replies per second.
func newLimiter(rate uint32) *limiter { return &limiter{rate: rate} }

// limitSeed makes the hashed keys specific to this process.
var limitSeed = maphash.MakeSeed()

// limitVerdict is the limiter's decision: send the reply, send an empty truncated reply, or send
// nothing.
type limitVerdict uint8

const (
	verdictPass limitVerdict = iota
	verdictTruncate
	verdictDrop
)

// takeToken takes one token from the key's bucket, and returns what to do with the reply. The time
// now is in milliseconds and may wrap around. The limiter must be enabled.
//
// A slot is updated without locks. From the most significant bit, it holds 16 bits of the key, 32
// bits for the time of the last refill, and 16 bits for the tokens.
func (l *limiter) takeToken(key uint64, now uint32) limitVerdict {
	l.allocateSlots.Do(func() { l.slots = make([]atomic.Uint64, limiterSlots) })
	slot := &l.slots[key%limiterSlots]
	tag := key >> 48
	full := uint64(min(l.rate, maxTokens))
	for {
		old := slot.Load()
		tokens, last := old&maxTokens, uint32(old>>16)
		if old>>48 != tag || old == 0 {
			tokens, last = full, now
		} else if refill := uint64(now-last) * uint64(l.rate) / 1000; refill > 0 {
			tokens = min(tokens+refill, full)
			// Advance only by the time for whole tokens, so that a fraction of a token is not lost.
			last += uint32(refill * 1000 / uint64(l.rate))
		}
		limited := tokens == 0
		if !limited {
			tokens--
		}
		if !slot.CompareAndSwap(old, tag<<48|uint64(last)<<16|tokens) {
			continue
		}
		switch {
		case !limited:
			return verdictPass
		case l.slip.Add(1)%slipEvery == 0:
			return verdictTruncate
		}
		return verdictDrop
	}
}

// limitKey hashes the client's network (/24 for IPv4, /56 for IPv6) and subject into one key. The
// subject identifies what was queried, such as the hash of a name. Replies with the same key count
// against the same rate limit.
func limitKey(client netip.Addr, subject uint64) uint64 {
	h := subject
	if client.Is4() {
		a := client.As4()
		h = mixBits(h ^ uint64(a[0])<<16 ^ uint64(a[1])<<8 ^ uint64(a[2]))
	} else {
		a := client.As16()
		for i := range 7 {
			h = h<<8 | h>>56
			h ^= uint64(a[i])
		}
		h = mixBits(h)
	}
	return h
}

// mixBits is the finalizer of MurmurHash3. Each bit of x affects about half of the result's bits.
func mixBits(x uint64) uint64 {
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
