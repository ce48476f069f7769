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
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/consensus"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/membership/enroll"
	"github.com/quorate/quorate/witness/secret/seal"
)

// rebirth makes the entry with which a state begins a new life, at the index of
// [witness.State.RestoreIndex].
func rebirth(s *witness.State, index uint64, now time.Time, cmd witness.Restore) entry.Entry {
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	cmd.ClusterID, cmd.Level = binary.BigEndian.Uint64(id[:])>>1|1, entry.MaxFeatureLevel
	return entry.Entry{Index: index, Term: s.Term, Cmd: cmd, Stamp: entry.Stamp{Time: s.Now, Wall: now.UnixMilli()}}
}

// sayBegin says from where everything goes on, and that this was taken from a clock.
func sayBegin(w io.Writer, who string, s *witness.State) {
	fmt.Fprintf(w, "%s has the new witness cluster ID %016x.\n", who, s.ClusterID)
	fmt.Fprintf(w, "Epochs (the numbers of successive primaries), etcd revisions and DNS serials must never decrease.\n"+
		"They are now based on the current time, %s.\n"+
		"If that time is wrong, start over and give the correct time with --clock.\n"+
		"A wrong time could make these numbers decrease in a later restore.\n",
		time.UnixMilli(s.Wall).UTC().Format("2006-01-02 15:04:05 UTC"))
}

// Restore fills the empty data directory of the first witness of a new cluster from a backup. It records
// by as the operator, and writes the result and the next steps to w.
func Restore(w io.Writer, cfg *Config, b *backup.Backup, c *backup.Content, by string, now time.Time) error {
	if b.Cluster != cfg.Cluster {
		return fmt.Errorf("the backup is from witness cluster %q, but %q is configured. Correct `cluster` in the witness configuration", b.Cluster, cfg.Cluster)
	}
	if err := sameAuthority(cfg, c.State.CA()); err != nil {
		return err
	}
	index, err := c.State.RestoreIndex(now, b.Wall)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return fmt.Errorf("cannot create the data directory. Check its path and owner. Cause: %w", err)
	}
	made := time.UnixMilli(b.Wall).UTC().Format("2006-01-02 15:04:05 UTC")
	cmd := witness.Restore{Source: "the backup of " + made + " taken on " + b.Witness, By: by, Node: cfg.Name}
	if cmd.PublicKey, cmd.DataKeys, err = seal.ImportDataKeys(cfg.DataDir, cfg.Name, c.State, c.DataKeys); err != nil {
		return err
	}
	s, res, _ := c.State.Apply(rebirth(c.State, index, now, cmd))
	if res.Err != nil {
		return res.Err
	}
	if err := consensus.Restore(cfg.RaftOptions(), s); err != nil {
		return err
	}
	if err := certify(cfg, filepath.Join(filepath.Dir(cfg.file), identityFolder), s, c.DataKeys); err != nil {
		return err
	}
	fmt.Fprintf(w, "Restored the backup of %[2]s (state hash %[1]s).\n", b.StateHash, made)
	sayBegin(w, "This witness", s)
	others := "Add each further witness with `witnessctl witness invite`, under a name that was never used."
	if s.CA() == nil {
		others = "Start each further witness with `join: true` and an empty data directory, " +
			"and add it with `witnessctl witness add NAME ADDRESS`."
	}
	fmt.Fprintln(w, "Next steps: Start witnessd on this machine. "+others)
	return nil
}

// sameAuthority refuses an identity with which the witness would put another authority in the
// place of that of the backup, or not believe it. Who names files under `tls:` means to go by those.
func sameAuthority(cfg *Config, ca *membership.CA) error {
	if ca == nil || cfg.identity == nil {
		return nil
	}
	folder := filepath.Dir(cfg.identity.Files().Cert)
	same := cfg.TLS != (pki.Files{}) || slices.ContainsFunc(cfg.identity.Current().CACerts, func(c *x509.Certificate) bool {
		return string(pki.EncodeCert(c.Raw)) == ca.Cert
	})
	if key, err := os.ReadFile(filepath.Join(folder, pki.CAKeyFile)); same && err == nil {
		_, err = pki.ParseCA([]byte(ca.Cert), key)
		same = err == nil
	}
	if same {
		return nil
	}
	return fmt.Errorf("nothing was restored, because the certificates in %s are from a different CA than the backup. "+
		"Existing client certificates would stop working. "+
		"Move that directory away and repeat the restore. The witness then gets a new certificate from the backup's CA", folder)
}

// certify gives the witness a certificate, if it needs one and has none.
func certify(cfg *Config, folder string, s *witness.State, keys map[uint64][]byte) error {
	cfg.restoring = false
	ca := s.CA()
	if ca == nil || cfg.identity != nil || len(cfg.portFaults()) == 0 {
		return nil
	}
	var addresses []string
	for _, at := range []string{cfg.Peer.Advertise, cfg.Peer.Listen, cfg.HTTP.Listen, cfg.Etcd.Listen} {
		if host, _, err := net.SplitHostPort(at); err == nil && host != "" && host != "0.0.0.0" && host != "::" && !slices.Contains(addresses, host) {
			addresses = append(addresses, host)
		}
	}
	open := func(place, text string) (string, error) { return seal.OpenText(keys, place, text) }
	return enroll.WriteRestoredIdentity(ca, open, pki.NodeFiles(folder), cfg.Name, addresses, time.Now())
}

// Recover turns a stopped witness into a cluster of one. The list lost must name every other witness.
// It records by as the operator, and writes the result and the next steps to w.
func Recover(ctx context.Context, w io.Writer, cfg *Config, lost []string, by string, now time.Time) error {
	s, err := consensus.Recover(ctx, cfg.RaftOptions(), lost, func(s *witness.State) (entry.Entry, error) {
		index, err := s.RestoreIndex(now, 0)
		from := "the state of " + cfg.Name + " after the loss of " + strings.Join(lost, " and ")
		return rebirth(s, index, now, witness.Restore{Source: from, By: by, LostWitnesses: lost}), err
	})
	if err != nil {
		return err
	}
	sayBegin(w, cfg.Name+" is now the only witness, and", s)
	fmt.Fprintln(w, "Next steps: Start witnessd on this machine. "+
		"Add new witnesses under names that were never used. Then run `witnessctl secrets rotate`.")
	return nil
}
