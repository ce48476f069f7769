package lease

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// FailsafeKeyPurpose is the label under which a witness derives the secret for [AddFailsafeKeys].
const FailsafeKeyPurpose = "lease failsafe"

// failsafeAnswer returns the failsafe part of an answer, without its keys. It may return nil.
func (m *MemberUpdate) failsafeAnswer(s *cluster.Registry, c *cluster.Cluster, hasSession bool) *api.FailsafeResponse {
	r := StateOf(c)
	f := &r.Failsafe
	out := &api.FailsafeResponse{Generation: f.Generation}
	switch {
	case awaitsPromises(c):
		out.Stop = true
	case c.LacksLivePrimary() || !hasSession || f.Generation == 0:
		return nil
	case !f.Offered || m.Report.Failsafe.Port == 0:
	case !m.holds(c):
		out.Standby = m.Member
	case r.nonParticipant(c.Spec) == "":
		for _, standby := range f.Standbys {
			own := r.Replica(standby.Member)
			peer := api.FailsafePeer{Member: standby.Member, Addresses: s.HostAddresses(standby.Host), Port: own.Report.Failsafe.Port}
			if len(peer.Addresses) == 0 {
				peer.Addresses = []string{own.Origin.Address}
			}
			out.Peers = append(out.Peers, peer)
		}
	}
	return out
}

// AddFailsafeKeys derives the keys of an answer from a secret that all witnesses share, so that no
// key is stored in the Raft log. Each standby has its own key and cannot answer for another one.
// Without a secret, the member is told not to take part.
func AddFailsafeKeys(a *api.LeaseResponse, secret []byte) {
	f := a.Failsafe
	if f == nil {
		return
	}
	if len(secret) == 0 {
		f.Peers = nil
		return
	}
	keyOf := func(member string) string {
		mac := hmac.New(sha256.New, secret)
		fmt.Fprintf(mac, "%q %d %d %q", a.Lease, a.Epoch, f.Generation, member)
		return hex.EncodeToString(mac.Sum(nil))
	}
	if f.Standby != "" {
		f.Key = keyOf(f.Standby)
	}
	for i := range f.Peers {
		f.Peers[i].Key = keyOf(f.Peers[i].Member)
	}
}
