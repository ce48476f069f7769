package consensus

import (
	"context"
	"crypto/x509"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
)

const (
	trustFile = "trust.json"
	// trustPause is the shortest time between two updates of the trust list.
	trustPause = 100 * time.Millisecond
)

// trustList says which witnesses may use the peer port once a witness has been removed. A removed
// witness still has the key of the certificate authority, and could sign a certificate with any
// name.
//
// The list is derived from the state. It is also kept in a file, because the state is empty after a
// restart. It is passed on in hellos (periodic status messages), because a witness that was down
// must accept a leader that has joined in the meantime.
type trustList struct {
	// Index is the index of the state that the list was made from.
	Index   uint64   `json:"index"`
	Removed []string `json:"removed,omitempty"`
	// ExposedCAs holds the PEM certificates of the CAs whose key a removed witness has.
	ExposedCAs []string `json:"exposed,omitempty"`
	// Keys holds the fingerprints of the recorded public keys, by witness.
	Keys map[string]string `json:"keys,omitempty"`
}

// trustListOf derives the trust list from a state. Keys are only listed if a CA is exposed, because
// they are not needed otherwise.
func trustListOf(s *witness.State) *trustList {
	list := &trustList{Index: s.Index, Removed: s.RemovedWitnessNames(), ExposedCAs: s.ExposedCAs()}
	if len(list.ExposedCAs) == 0 {
		return list
	}
	list.Keys = map[string]string{}
	for _, c := range s.Certificates() {
		if c.Kind == pki.KindWitness {
			list.Keys[c.Name] = c.KeyFingerprint
		}
	}
	return list
}

// sameContent reports whether two lists are equal apart from their index.
func (l *trustList) sameContent(other *trustList) bool {
	return slices.Equal(l.Removed, other.Removed) &&
		slices.Equal(l.ExposedCAs, other.ExposedCAs) &&
		maps.Equal(l.Keys, other.Keys)
}

// trustStore holds the current trust list.
type trustStore struct {
	mu   sync.Mutex
	list *trustList // The list is replaced, never modified.
}

// load reads the trust list from the data directory. Without a file, the list is empty.
func (t *trustStore) load(dataDir string) error {
	t.list = new(trustList)
	if dataDir == "" {
		return nil
	}
	path := filepath.Join(dataDir, trustFile)
	if _, err := readJSON(path, t.list); err != nil {
		return fmt.Errorf("%s is damaged. Delete the file. The witness then rebuilds it from the Raft log. Cause: %w",
			path, err)
	}
	return nil
}

func (t *trustStore) current() *trustList {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.list
}

// adoptTrustList replaces the trust list with next if next is newer, and saves it if its content
// differs. An authoritative list, which comes from an up-to-date local state, is adopted regardless
// of its index.
func (n *Node) adoptTrustList(next *trustList, authoritative bool) {
	n.trust.mu.Lock()
	defer n.trust.mu.Unlock()
	previous := n.trust.list
	if next.Index <= previous.Index && !authoritative {
		return
	}
	n.trust.list = next
	if next.sameContent(previous) || n.opts.DataDir == "" {
		return
	}
	if err := writeJSON(filepath.Join(n.opts.DataDir, trustFile), next); err != nil {
		n.opts.Log.Warn("cannot save the list of removed witnesses. "+
			"After a restart, this witness may temporarily accept their connections", "err", err)
	}
}

// checkTrusted rejects a removed witness. It also rejects a certificate from a CA whose key a
// removed witness has, unless the certificate's key is the one recorded for that name. The
// certificate is nil if the peer port has no TLS.
func (n *Node) checkTrusted(name string, cert *x509.Certificate) error {
	list := n.trust.current()
	// A removal takes two log entries: the first records the name as removed, and the second takes
	// it out of the Raft configuration. The witness stays trusted in between, because its vote may
	// be needed for the second entry.
	isRetired := n.State().WitnessRemovalIndex(name) != 0 || slices.Contains(list.Removed, name)
	if isRetired && !n.isMember(name) {
		return fmt.Errorf("witness %q was removed from this witness cluster. "+
			"To add it again, use an empty data directory and a new name", name)
	}
	if cert == nil || list.Keys[name] == pki.KeyFingerprint(cert) || !pki.SignedByAny(cert, list.ExposedCAs) {
		return nil
	}
	return fmt.Errorf("the certificate of witness %q is not trusted. Cause: %w", name, pki.ErrNotRecorded)
}

// enforceTrust keeps the trust list current, and closes the connections that it no longer allows.
func (n *Node) enforceTrust(ctx context.Context) {
	var checked *trustList
	for {
		changed := n.SignificantChange()
		if own := trustListOf(n.State()); !own.sameContent(n.trust.current()) {
			n.adoptTrustList(own, !n.IsStale())
		}
		list := n.trust.current()
		// The last step of a removal is a change of Raft's configuration, which does not trigger
		// SignificantChange. The loop therefore polls until that step is done.
		isRemoving := slices.ContainsFunc(list.Removed, n.isMember)
		if list != checked {
			n.transport.disconnectPeers(func(peer *peerCredentials) bool {
				return peer.name != "" && n.checkTrusted(peer.name, peer.cert) != nil
			})
		}
		wait := helloInterval
		checked = list
		if isRemoving {
			checked = nil
			wait = trustPause
		}
		earliest := time.Now().Add(trustPause)
		select {
		case <-changed:
			retry.Sleep(ctx, time.Until(earliest))
		case <-tick.After(wait):
		case <-ctx.Done():
			return
		}
	}
}
