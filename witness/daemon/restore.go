package daemon

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/consensus"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/membership/enroll"
	"github.com/quorate/quorate/witness/secret/seal"
)

// newRestoreEntry returns the log entry that turns the state s into that of a new witness cluster.
// It gives the cluster a random, nonzero ID. index must come from [witness.State.RestoreIndex],
// which derives it from the clock, so that epochs and etcd revisions continue above all values that
// the old cluster has used.
func newRestoreEntry(s *witness.State, index uint64, now time.Time, cmd witness.Restore) entry.Entry {
	var id [8]byte
	_, _ = rand.Read(id[:]) // rand.Read never fails.
	cmd.ClusterID = binary.BigEndian.Uint64(id[:])>>1 | 1
	cmd.FeatureLevel = entry.MaxFeatureLevel
	return entry.Entry{Index: index, Term: s.Term, Cmd: cmd, Stamp: entry.Stamp{Time: s.Now, Wall: now.UnixMilli()}}
}

// printRestoreNotice prints the new cluster ID, and the time on which epochs, revisions and DNS
// serials are now based, so that the operator can notice a wrong clock. subject begins the first
// sentence.
func printRestoreNotice(w io.Writer, subject string, s *witness.State) {
	summary := fmt.Sprintf("%s belongs to a new witness cluster (ID %016x).", subject, s.ClusterID)
	fmt.Fprintln(w, usererror.Wrap(summary))
	fmt.Fprintf(w,
		"Check that this is the current time: %s.\n"+
			"Epochs (promotion counters), etcd revisions and DNS serials are now based on\n"+
			"this time. A wrong time can make them go backwards, which is unsafe.\n"+
			"If the time is wrong, do not start witnessd. Restore a backup into a new,\n"+
			"empty data directory instead, and pass the correct time with --clock.\n"+
			"That restore loses all changes made after the backup.\n",
		time.UnixMilli(s.Wall).UTC().Format("2006-01-02 15:04:05 UTC"))
}

// Restore fills the empty data directory of the first witness of a new cluster from a backup. It
// records by as the operator, and writes the result and the next steps to w.
func Restore(
	w io.Writer, cfg *Config, archive *backup.Backup, content *backup.Content, by string, now time.Time,
) error {
	if archive.Cluster != cfg.Cluster {
		return fmt.Errorf("the backup is from witness cluster %q, but %q is configured. "+
			"Correct `cluster` in the witness configuration", archive.Cluster, cfg.Cluster)
	}
	if err := checkIdentityMatchesCA(cfg, content.State.CA()); err != nil {
		return err
	}
	index, err := content.State.RestoreIndex(now, archive.Wall)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return fmt.Errorf("cannot create the data directory. Check its path and owner. Cause: %w", err)
	}
	takenAt := time.UnixMilli(archive.Wall).UTC().Format("2006-01-02 15:04:05 UTC")
	cmd := witness.Restore{Source: "the backup of " + takenAt + " taken on " + archive.Witness, By: by, Node: cfg.Name}
	// The data keys decrypt the secrets in the state. They are imported for the new witness, so
	// that it can read those secrets.
	cmd.PublicKey, cmd.DataKeys, err = seal.ImportDataKeys(cfg.DataDir, cfg.Name, content.State, content.DataKeys)
	if err != nil {
		return err
	}
	state, res, _ := content.State.Apply(newRestoreEntry(content.State, index, now, cmd))
	if res.Err != nil {
		return res.Err
	}
	if err := consensus.Restore(cfg.RaftOptions(), state); err != nil {
		return err
	}
	certDir := filepath.Join(filepath.Dir(cfg.file), identityDir)
	if err := issueRestoredIdentity(cfg, certDir, state, content.DataKeys); err != nil {
		return err
	}
	summary := fmt.Sprintf("Restored the backup taken at %s (state hash %s).", takenAt, archive.StateHash)
	fmt.Fprintln(w, usererror.Wrap(summary))
	printRestoreNotice(w, "This witness", state)
	addWitnessesHint := "Add the other witnesses with `witnessctl witness invite`. " +
		"Give each a name that no witness has used before."
	if state.CA() == nil {
		addWitnessesHint = "Start each additional witness with `join: true` and an empty data directory. " +
			"Then add it with `witnessctl witness add NAME ADDRESS`."
	}
	fmt.Fprintln(w, "Next steps: Start witnessd on this machine.\n  "+addWitnessesHint)
	return nil
}

// checkIdentityMatchesCA returns an error if the existing identity of this witness does not match
// ca, the CA in the backup. The witness would otherwise distrust that CA or replace it with another
// one, and all existing client certificates would stop working.
//
// The identity must trust ca, unless the operator has chosen the files explicitly under `tls`. In
// both cases, a CA key next to the certificate must belong to ca.
func checkIdentityMatchesCA(cfg *Config, ca *membership.CA) error {
	if ca == nil || cfg.identity == nil {
		return nil
	}
	dir := filepath.Dir(cfg.identity.Files().Cert)
	isBackupCA := func(c *x509.Certificate) bool { return string(pki.EncodeCert(c.Raw)) == ca.Cert }
	hasExplicitFiles := cfg.TLS != (pki.Files{})
	same := hasExplicitFiles || slices.ContainsFunc(cfg.identity.Current().CACerts, isBackupCA)
	if key, err := os.ReadFile(filepath.Join(dir, pki.CAKeyFile)); same && err == nil {
		_, err = pki.ParseCA([]byte(ca.Cert), key)
		same = err == nil
	}
	if same {
		return nil
	}
	return fmt.Errorf("nothing was restored. The backup has its own CA, which did not issue the certificates in %s. "+
		"Keeping those certificates would invalidate the existing client certificates. Move that directory aside and "+
		"repeat the restore. The witness then gets a new certificate from the backup's CA",
		dir)
}

// issueRestoredIdentity writes a new certificate and key for this witness to dir, signed by the CA
// in the restored state. It does nothing if there is no such CA, if the witness has an identity, or
// if no port needs one. keys are the data keys that decrypt the key of the CA.
func issueRestoredIdentity(cfg *Config, dir string, s *witness.State, keys map[uint64][]byte) error {
	// From here on, checkPortEncryption reports the ports that lack a certificate.
	cfg.restoring = false
	ca := s.CA()
	if ca == nil || cfg.identity != nil || len(cfg.checkPortEncryption()) == 0 {
		return nil
	}
	var addresses []string
	for _, at := range []string{cfg.Peer.Advertise, cfg.Peer.Listen, cfg.HTTP.Listen, cfg.Etcd.Listen} {
		host, _, err := net.SplitHostPort(at)
		if err != nil {
			continue
		}
		isWildcard := host == "" || host == "0.0.0.0" || host == "::"
		if !isWildcard && !slices.Contains(addresses, host) {
			addresses = append(addresses, host)
		}
	}
	decrypt := func(place, text string) (string, error) { return seal.OpenText(keys, place, text) }
	return enroll.WriteRestoredIdentity(ca, decrypt, pki.NodeFiles(dir), cfg.Name, addresses, time.Now())
}

// Recover turns a stopped witness into a cluster of one. The list lost must name every other
// witness. It records by as the operator, and writes the result and the next steps to w.
func Recover(ctx context.Context, w io.Writer, cfg *Config, lost []string, by string, now time.Time) error {
	s, err := consensus.Recover(ctx, cfg.RaftOptions(), lost, func(s *witness.State) (entry.Entry, error) {
		index, err := s.RestoreIndex(now, 0)
		from := "the state of " + cfg.Name + " after the loss of " + strings.Join(lost, " and ")
		return newRestoreEntry(s, index, now, witness.Restore{Source: from, By: by, LostWitnesses: lost}), err
	})
	if err != nil {
		return err
	}
	printRestoreNotice(w, cfg.Name+" is now the only witness, and", s)
	fmt.Fprintln(w, "Next steps: Start witnessd on this machine.\n  "+
		"Add new witnesses under names that were never used. Then run `witnessctl secrets rotate`.")
	return nil
}
