package lease

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/quorate/quorate/witness/cluster"
)

// FailsafeReport is what a member reports about failsafe mode. It is empty for a client that does
// not take part.
type FailsafeReport struct {
	Port uint16 `json:"port,omitempty" doc:"the UDP port on which the member's agent accepts failsafe requests. Absent if it does not take part"`

	Generation uint64 `json:"generation,omitempty" doc:"of the primary: the generation of the last answer that it has received"`
	Reached    bool   `json:"reached,omitempty" doc:"of the primary: every standby has recently answered a failsafe request"`
	Error      string `json:"error,omitempty" maxLength:"500" doc:"of the primary: which standby does not answer"`
	Active     bool   `json:"active,omitempty" doc:"of the primary: its renewal is overdue, and it is running on the promises of the standbys"`

	Stopped   uint64 `json:"stopped,omitempty" doc:"of a standby: the generation in which it was told to stop giving promises, and has done so"`
	Remaining int64  `json:"remaining,omitempty" minimum:"0" maximum:"86400000" doc:"milliseconds until the last promise of a standby that has stopped expires, including the primary's self-fencing time"`
}

// FailsafeAnswer tells a member how to take part in failsafe mode. Each answer replaces the one before.
type FailsafeAnswer struct {
	Generation uint64         `json:"generation" doc:"changes with the epoch and with the members of the cluster"`
	Peers      []FailsafePeer `json:"peers,omitempty" doc:"for the primary: it may continue only while all of them give a promise"`
	Key        string         `json:"key,omitempty" doc:"for a standby: the secret that authenticates the primary's requests. Without it, give no promise"`
	Stop       bool           `json:"stop,omitempty" doc:"for a standby: the primary's lease has expired. Give no more promises, and report that"`

	standby string // The member for which AddKeys sets Key.
}

// FailsafePeer is a standby whose promise the primary needs.
type FailsafePeer struct {
	Member    string   `json:"member"`
	Addresses []string `json:"addresses"`
	Port      uint16   `json:"port" doc:"a UDP port"`
	Key       string   `json:"key" doc:"the secret that the primary shares with this standby"`
}

// FailsafeKeyPurpose is the label under which a witness derives the secret for [Answer.AddFailsafeKeys].
const FailsafeKeyPurpose = "lease failsafe"

// failsafeAnswer returns the failsafe part of an answer, without its keys. It may return nil.
func (m *Said) failsafeAnswer(s *cluster.Registry, c *cluster.Cluster, hasSession bool) *FailsafeAnswer {
	r := Of(c)
	f := &r.Failsafe
	out := &FailsafeAnswer{Generation: f.Generation}
	switch {
	case awaitsPromises(c):
		out.Stop = true
	case c.Lost() || !hasSession || f.Generation == 0:
		return nil
	case !f.Offered || m.Report.Failsafe.Port == 0:
	case !m.holds(c):
		out.standby = m.Member
	case r.nonParticipant(c.Spec) == "":
		for _, standby := range f.Standbys {
			own := r.Copy(standby.Member)
			peer := FailsafePeer{Member: standby.Member, Addresses: s.HostAddresses(standby.Host), Port: own.Report.Failsafe.Port}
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
func (a *Answer) AddFailsafeKeys(secret []byte) {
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
	if f.standby != "" {
		f.Key = keyOf(f.standby)
	}
	for i := range f.Peers {
		f.Peers[i].Key = keyOf(f.Peers[i].Member)
	}
}
