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

// failsafeResponse returns the failsafe part of a response, without the keys, which
// [AddFailsafeKeys] adds. In failsafe mode, a primary without a lease keeps running while all
// standbys promise not to take over. The response tells a standby to give or to stop giving
// promises, and tells the primary which standbys to ask. It is nil if failsafe mode does not apply.
func (m *MemberUpdate) failsafeResponse(
	s *cluster.Registry, c *cluster.Cluster, hasSession bool,
) *api.FailsafeResponse {
	state := StateOf(c)
	failsafe := &state.Failsafe
	out := &api.FailsafeResponse{Generation: failsafe.Generation}
	switch {
	case awaitsPromises(c):
		// The primary has lost its lease and may be running on promises, so the standbys must stop
		// giving them.
		out.Stop = true
	case c.LacksLivePrimary() || !hasSession || failsafe.Generation == 0:
		return nil
	case !failsafe.Offered || m.Report.Failsafe.Port == 0:
		// There are no keys to hand out, or the member does not take part.
	case !m.holdsLease(c):
		out.Standby = m.Member
	case state.nonParticipant(c.Spec) == "":
		for _, standby := range failsafe.Standbys {
			own := state.Replica(standby.Member)
			peer := api.FailsafePeer{
				Member:    standby.Member,
				Addresses: s.HostAddresses(standby.Host),
				Port:      own.Report.Failsafe.Port,
			}
			if len(peer.Addresses) == 0 {
				peer.Addresses = []string{own.Origin.Address}
			}
			out.Peers = append(out.Peers, peer)
		}
	}
	return out
}

// AddFailsafeKeys adds to a response the keys that authenticate the promises of standbys. The keys
// are derived from a secret that all witnesses share, so that no key is stored in the Raft log.
// Each standby has its own key and cannot answer for another one. Without a secret, the member is
// told not to take part.
func AddFailsafeKeys(response *api.LeaseResponse, secret []byte) {
	f := response.Failsafe
	if f == nil {
		return
	}
	if len(secret) == 0 {
		f.Peers = nil
		return
	}
	keyOf := func(member string) string {
		mac := hmac.New(sha256.New, secret)
		fmt.Fprintf(mac, "%q %d %d %q", response.Lease, response.Epoch, f.Generation, member)
		return hex.EncodeToString(mac.Sum(nil))
	}
	if f.Standby != "" {
		f.Key = keyOf(f.Standby)
	}
	for i := range f.Peers {
		f.Peers[i].Key = keyOf(f.Peers[i].Member)
	}
}
