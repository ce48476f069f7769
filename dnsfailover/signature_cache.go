package dnsfailover

import (
	"crypto"
	"io"
	"slices"
)

// signatureCache holds the raw DNSSEC signatures of one cluster in the order in which they are
// made, each preceded by a length byte. It lets a repeated zone transfer skip signing, and needs
// one eighth of the memory of signed nodes.
type signatureCache struct {
	data   []byte
	offset int
}

// cachingSigner is a signing key that replays the signatures in a cache, and appends new ones once
// the cache is exhausted.
type cachingSigner struct {
	crypto.Signer
	*signatureCache
}

// Sign implements crypto.Signer. It returns the next cached signature without looking at digest, so
// the caller must sign the same records in the same order each time.
func (t cachingSigner) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if t.offset == len(t.data) {
		sig, err := t.Signer.Sign(random, digest, opts)
		if err != nil {
			return nil, err
		}
		// Signatures of the supported algorithms have at most 72 bytes.
		t.data = append(append(t.data, byte(len(sig))), sig...)
	}
	sig := t.data[t.offset+1:][:t.data[t.offset]]
	t.offset += 1 + len(sig)
	return sig, nil
}

// buildSigned builds a node (the record sets of one name) for each name in the cluster, for a zone
// transfer or export, and signs the nodes if the zone is signed. A set that cannot be signed is
// marked as broken.
//
// It caches only the raw signatures, and not the nodes. Replaying them is safe because a
// clusterIndex is replaced when its cluster changes, so each call signs the same records in the
// same order.
func (b *clusterIndex) buildSigned(z *zoneIndex) []*node {
	nodes := b.buildUnsigned(z, "")
	if !z.signed {
		return nodes
	}
	cache := &signatureCache{}
	zs := *z.signer // The keys of this copy are replaced below.
	known := b.cachedSigs.Load()
	if known != nil {
		cache.data = *known
	}
	zs.keys = slices.Clone(zs.keys)
	for i := range zs.keys {
		zs.keys[i].signer = cachingSigner{zs.keys[i].signer, cache}
	}
	ok := true
	for _, n := range nodes {
		for _, s := range n.sets {
			ok = zs.signSet(s, nil) == nil && ok
		}
	}
	if ok && known == nil {
		b.cachedSigs.Store(new(slices.Clone(cache.data)))
	}
	return nodes
}
