package dnsfailover

import (
	"crypto"
	"io"
	"slices"
)

// tape is the bare signatures of a branch in the order in which they are made, each behind its length. With it a
// second transfer signs nothing, for an eighth of the room that signed nodes would take.
type tape struct {
	data []byte
	at   int
}

// taped is a key that plays a tape, and records at its end.
type taped struct {
	crypto.Signer
	*tape
}

// Sign implements crypto.Signer.
func (t taped) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if t.at == len(t.data) {
		sig, err := t.Signer.Sign(random, digest, opts)
		if err != nil {
			return nil, err
		}
		t.data = append(append(t.data, byte(len(sig))), sig...) // 72 bytes at most with our algorithms
	}
	sig := t.data[t.at+1:][:t.data[t.at]]
	t.at += 1 + len(sig)
	return sig, nil
}

// whole makes the nodes of all leaves as they are answered, without keeping them.
func (b *branch) whole(z *zoneIndex) []*node {
	nodes := b.draft(z, "")
	if !z.signed {
		return nodes
	}
	t, zs, known := &tape{}, *z.signer, b.tape.Load()
	if known != nil {
		t.data = *known
	}
	zs.keys = slices.Clone(zs.keys)
	for i := range zs.keys {
		zs.keys[i].signer = taped{zs.keys[i].signer, t}
	}
	ok := true
	for _, n := range nodes {
		for _, s := range n.sets {
			ok = zs.signSet(s, nil) == nil && ok
		}
	}
	if ok && known == nil {
		b.tape.Store(new(slices.Clone(t.data)))
	}
	return nodes
}
