package consensus

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/consensus/raftlog"
)

const (
	identityFile = "node.json"
	peersFile    = "members.json"
)

// identity says whose data a directory holds. Disk is a random number made when
// the directory was first used: a witness that returns with its old name and
// another number has lost its log, and with it the memory of whom it voted for.
//
// Raft's safety rests on term, vote and log outliving a restart (thesis 3.8); a server
// that has lost them must come back as another server.
type identity struct {
	Format  int    `json:"format"`
	Node    string `json:"node"`
	Cluster string `json:"cluster"`
	DiskID  string `json:"disk"`
	// ClusterID is what a restarted witness says of itself before it knows what of
	// its log is confirmed: without it a new cluster would take it for a newcomer.
	ClusterID uint64 `json:"cluster_id,omitempty"`
}

// MemberIDOf returns the numeric identity of the witness called name, as the
// etcd API shows it: FNV-64a of the name, never zero.
//
// It is derived and not stored, so all agree on it without an entry. Zero is "no leader"
// in the etcd API.
func MemberIDOf(name string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // cannot fail
	if id := h.Sum64(); id != 0 {
		return id
	}
	return 1
}

// claimDataDir makes dir ours, or says why it is not. It also proves that the disk
// takes writes: a witness that cannot write must not vote.
func claimDataDir(o *Options) (identity, error) {
	// Stores in memory: each start is a new disk, and the peers treat it so.
	if o.DataDir == "" {
		return identity{Format: 1, Node: o.Name, Cluster: o.Cluster, DiskID: randomHex()}, nil
	}
	if err := atomicfile.MkdirAll(o.DataDir, 0o700); err != nil {
		return identity{}, fmt.Errorf("cannot create the data directory. Check its path and owner. Cause: %w", err)
	}
	if err := proveWritable(o.DataDir); err != nil {
		return identity{}, fmt.Errorf("data directory %s is not writable. "+
			"Free up disk space, remount it read-write or replace the disk, and start the witness again. Cause: %w", o.DataDir, err)
	}
	path := filepath.Join(o.DataDir, identityFile)
	raw, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return createIdentity(path, o)
	case err != nil:
		return identity{}, fmt.Errorf("cannot read the identity file in the data directory: %w", err)
	}
	var id identity
	if err := json.Unmarshal(raw, &id); err != nil {
		return identity{}, fmt.Errorf("%s is damaged. "+
			"Empty the data directory %s and join this witness under a new name. Cause: %w", path, o.DataDir, err)
	}
	if id.Node != o.Name {
		return identity{}, fmt.Errorf("data directory %s belongs to witness %q, but this witness is named %q. "+
			"Correct the data directory or the witness name in the configuration", o.DataDir, id.Node, o.Name)
	}
	if id.Cluster != o.Cluster {
		return identity{}, fmt.Errorf("data directory %s belongs to witness cluster %q, but %q is configured. "+
			"Correct the cluster name or use an empty directory", o.DataDir, id.Cluster, o.Cluster)
	}
	// The identity without its log is the worst case: peers would see the old disk number
	// and trust a vote that has no memory behind it.
	if there, err := raftlog.Exists(o.DataDir); err != nil {
		return identity{}, fmt.Errorf("cannot check for a Raft log in %s: %w", o.DataDir, err)
	} else if o.LogStore == nil && !there {
		return identity{}, fmt.Errorf("data directory %s contains %s but no Raft log. "+
			"Without that log, this witness could vote twice in one Raft election. "+
			"Empty the directory and join this witness under a new name. If the witness has never run, it can keep its name", o.DataDir, identityFile)
	}
	return id, nil
}

// createIdentity gives a directory its disk number, before there is a log. A log that is
// there already has a past that a new number would deny.
func createIdentity(path string, o *Options) (identity, error) {
	if there, err := raftlog.Exists(o.DataDir); err != nil {
		return identity{}, fmt.Errorf("cannot check for a Raft log in %s: %w", o.DataDir, err)
	} else if there {
		return identity{}, fmt.Errorf("data directory %s contains a Raft log but no %s. "+
			"Restore that file, or empty the directory and join this witness under a new name", o.DataDir, identityFile)
	}
	id := identity{Format: 1, Node: o.Name, Cluster: o.Cluster, DiskID: randomHex()}
	if err := writeJSON(path, id); err != nil {
		return identity{}, fmt.Errorf("cannot write the identity file in the data directory: %w", err)
	}
	return id, nil
}

// proveWritable writes and syncs one block.
func proveWritable(dir string) error {
	f, err := os.CreateTemp(dir, ".probe-*")
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 64<<10))
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name()))
}

// writeJSON replaces a small file so that a power cut leaves the old or the new.
func writeJSON(path string, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, append(raw, '\n'), 0o600)
}

// readJSON reads a file that may not exist.
func readJSON(path string, into any) (found bool, err error) {
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, json.Unmarshal(raw, into)
}

// writeRequest leaves an operator's request in a data directory. The operator may be root, so the
// file gets the owner of the directory.
func writeRequest(dataDir, name string, request any) error {
	raw, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return pki.ReplaceFile(filepath.Join(dataDir, name), raw, 0o600)
}

func randomHex() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails since Go 1.24
	return hex.EncodeToString(b[:])
}
