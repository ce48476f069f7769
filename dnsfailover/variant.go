package dnsfailover

import (
	"hash/fnv"
	"math"
	"net/netip"

	"github.com/miekg/dns"
)

// variant is a compiled Variant: the records that some clients of a pool get instead of the set's
// records.
type variant struct {
	network   netip.Prefix
	target    string
	weight    uint32
	rrs, sigs []dns.RR
}

// These are the prefix lengths of a client network that gets one weighted answer. They are the most
// that resolvers send of a client's address (RFC 7871 section 11.1).
const (
	weightedPrefixBits4 = 24
	weightedPrefixBits6 = 56
)

// pickForClient returns the records and signatures for one client from a set that has variants. It
// chooses by weight, or else by the longest network that contains the client, and falls back to the
// set's own records. The result scope is how many bits of the client's address the choice depends
// on.
func (s *recordSet) pickForClient(client netip.Addr) (rrs, sigs []dns.RR, scope uint8) {
	client = normalizeAddr(client)
	if !client.IsValid() {
		return s.rrs, s.sigs, 0
	}
	if s.variants[0].weight > 0 {
		v, bits := s.pickWeighted(client)
		return v.rrs, v.sigs, bits
	}
	rrs, sigs = s.rrs, s.sigs
	best := -1
	for i := range s.variants {
		v := &s.variants[i]
		if v.network.Addr().Is4() != client.Is4() {
			continue
		}
		scope = max(scope, distinguishingBits(v.network, client))
		if v.network.Contains(client) && v.network.Bits() > best {
			best = v.network.Bits()
			rrs = v.rrs
			sigs = v.sigs
		}
	}
	return rrs, sigs, scope
}

// distinguishingBits returns how many leading bits of client determine whether it lies in network
// n. That is the whole prefix length if it does, and otherwise the bits up to and including the
// first that differs.
func distinguishingBits(n netip.Prefix, client netip.Addr) uint8 {
	x, y := n.Addr().AsSlice(), client.AsSlice()
	for bit := range n.Bits() {
		if (x[bit/8]^y[bit/8])&(0x80>>(bit%8)) != 0 {
			return uint8(bit + 1)
		}
	}
	return uint8(n.Bits())
}

// pickWeighted returns the variant for the client's network, and the prefix length of that network.
// It uses weighted rendezvous hashing, so networks are distributed in proportion to the weights,
// and all witnesses agree. When a target disappears, only its own clients move.
//
// Only the network and the names of the pool and the target are hashed, so a client gets the same
// target for all record types and TTLs.
func (s *recordSet) pickWeighted(client netip.Addr) (*variant, uint8) {
	bits := weightedPrefixBits4
	if client.Is6() {
		bits = weightedPrefixBits6
	}
	network, err := client.Prefix(bits)
	if err != nil {
		return &s.variants[0], 0
	}
	best, least := &s.variants[0], math.Inf(1)
	for i := range s.variants {
		v := &s.variants[i]
		h := fnv.New64a()
		_, _ = h.Write(network.Addr().AsSlice())
		_, _ = h.Write([]byte(s.cluster + " " + v.target))
		x := h.Sum64() // FNV mixes its last bytes poorly, so the finalizer of MurmurHash3 follows.
		x = (x ^ x>>33) * 0xff51afd7ed558ccd
		x = (x ^ x>>33) * 0xc4ceb9fe1a85ec53
		x ^= x >> 33
		// u is uniformly distributed in the open interval (0, 1).
		u := (float64(x>>11) + 0.5) / (1 << 53)
		if score := -math.Log(u) / float64(v.weight); score < least {
			best, least = v, score
		}
	}
	return best, uint8(bits)
}
