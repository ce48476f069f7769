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

// identity records which witness a data directory belongs to. DiskID is a random ID that is created
// when the directory is first used. A witness that returns with its old name and another DiskID has
// lost its log, and with it the record of its votes.
//
// Raft is only safe if the term, the vote and the log survive a restart (Raft thesis 3.8). A server
// that has lost them must rejoin as a new server.
type identity struct {
	Format  int    `json:"format"`
	Node    string `json:"node"`
	Cluster string `json:"cluster"`
	DiskID  string `json:"disk"`
	// ClusterID is the ID that a restarted witness reports until it knows which part of its log is
	// committed. Without it, a new cluster would mistake the witness for one that is joining.
	ClusterID uint64 `json:"cluster_id,omitempty"`
}

// MemberIDOf returns the numeric ID that the etcd API shows for the named witness. It is the
// FNV-64a hash of the name, and never zero, which means "no leader" in the etcd API.
//
// The ID is derived and not stored, so all witnesses agree on it without a log entry.
func MemberIDOf(name string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // Writing to a hash cannot fail.
	if id := h.Sum64(); id != 0 {
		return id
	}
	return 1
}

// claimDataDir returns the identity of the data directory, and creates both if they do not exist.
// It returns an error if the directory belongs to another witness or cluster, or has lost its log.
// It also verifies that the disk is writable, because a witness that cannot write must not vote.
func claimDataDir(o *Options) (identity, error) {
	// With in-memory stores, each start counts as a new disk, and the peers treat it as one.
	if o.DataDir == "" {
		return identity{Format: 1, Node: o.Name, Cluster: o.Cluster, DiskID: randomHex()}, nil
	}
	if err := atomicfile.MkdirAll(o.DataDir, 0o700); err != nil {
		return identity{}, fmt.Errorf("cannot create the data directory. Check its path and owner. Cause: %w", err)
	}
	if err := proveWritable(o.DataDir); err != nil {
		return identity{}, fmt.Errorf("data directory %s is not writable. "+
			"Free up disk space, remount it read-write or replace the disk, and start the witness again. Cause: %w",
			o.DataDir, err)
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
		return identity{}, fmt.Errorf("data directory %s belongs to witness cluster %q, not to %q. Correct the "+
			"cluster name in the configuration, or use an empty directory", o.DataDir, id.Cluster, o.Cluster)
	}
	// An identity without its log is the worst case. Peers would see the known disk ID, and trust a
	// witness that has forgotten its votes.
	if hasLog, err := raftlog.Exists(o.DataDir); err != nil {
		return identity{}, fmt.Errorf("cannot check for a Raft log in %s: %w", o.DataDir, err)
	} else if o.LogStore == nil && !hasLog {
		return identity{}, fmt.Errorf("data directory %s has an identity file (%s) but no Raft log. Without that "+
			"log, this witness could vote twice in one Raft election. Empty the directory and join this witness "+
			"again under a new name",
			o.DataDir, identityFile)
	}
	return id, nil
}

// createIdentity writes the identity file of a new data directory, with a new disk ID. It fails if
// the directory already has a log, whose history a new disk ID would disown.
func createIdentity(path string, o *Options) (identity, error) {
	if hasLog, err := raftlog.Exists(o.DataDir); err != nil {
		return identity{}, fmt.Errorf("cannot check for a Raft log in %s: %w", o.DataDir, err)
	} else if hasLog {
		return identity{}, fmt.Errorf("data directory %s contains a Raft log but no %s. "+
			"Restore that file, or empty the directory and join this witness under a new name", o.DataDir, identityFile)
	}
	id := identity{Format: 1, Node: o.Name, Cluster: o.Cluster, DiskID: randomHex()}
	if err := writeJSON(path, id); err != nil {
		return identity{}, fmt.Errorf("cannot write the identity file in the data directory: %w", err)
	}
	return id, nil
}

// proveWritable checks that dir is writable, by writing, syncing and removing a 64 KiB file.
func proveWritable(dir string) error {
	f, err := os.CreateTemp(dir, ".probe-*")
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 64<<10))
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name()))
}

// writeJSON atomically replaces a small JSON file, so a power cut leaves the old or the new
// content.
func writeJSON(path string, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, append(raw, '\n'), 0o600)
}

// readJSON decodes a JSON file. A missing file is not an error, and is reported through found.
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

// randomHex returns 8 random bytes in hexadecimal.
func randomHex() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // This cannot fail since Go 1.24.
	return hex.EncodeToString(b[:])
}
