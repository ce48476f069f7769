package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"quorate/witness"
	"quorate/witness/backup"
	"quorate/witness/entry"
	"quorate/witness/member"
	"quorate/witness/member/enrol"
	"quorate/witness/member/pki"
	"quorate/witness/raft"
	"quorate/witness/secret/seal"
)

// rebirth makes the entry with which a state begins a new life, at the index of
// [witness.State.Beginning].
func rebirth(s *witness.State, index uint64, now time.Time, cmd witness.Restore) entry.Entry {
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	cmd.ClusterID, cmd.Level = binary.BigEndian.Uint64(id[:])>>1|1, entry.Level
	return entry.Entry{Index: index, Term: s.Term, Cmd: cmd, Stamp: entry.Stamp{Time: s.Now, Wall: now.UnixMilli()}}
}

// clockFlag lets a machine without a clock restore.
func clockFlag(c *cobra.Command) *string {
	return c.Flags().String("clock", "", "the time now, such as 2026-12-24T18:00:00Z, if the clock of this machine is wrong")
}

func clockOf(given string) (time.Time, error) {
	if given == "" {
		return time.Now(), nil
	}
	t, err := time.Parse(time.RFC3339, given)
	if err != nil {
		return t, fmt.Errorf("--clock %s is no time such as 2026-12-24T18:00:00Z", given)
	}
	return t, nil
}

// sayBegin says from where everything goes on, and that this was taken from a clock.
func sayBegin(w io.Writer, who string, s *witness.State) {
	fmt.Fprintf(w, "%s as cluster %016x, incarnation %d\n", who, s.ClusterID, s.Incarnation+1)
	fmt.Fprintf(w, "epochs, revisions and serials go on from those of %s, the time now: if that is wrong, begin again with --clock, or a later restore begins below this one\n",
		time.UnixMilli(s.Wall).UTC().Format("2006-01-02 15:04:05 UTC"))
}

func restoreCommand() *cobra.Command {
	var config, file, key, keys, by string
	var clock *string
	c := &cobra.Command{
		Use: "restore --config FILE --backup FILE --key FILE", Short: "Begin a new cluster with what a backup holds",
		Long: `restore prepares the empty data directory of the first witness of a new cluster, which
has everything that the backup holds. Start the witness then, and let the others join.

It is for the loss of all witnesses. The old ones must never run again: the new cluster
refuses them, but clients that still reach a majority of them would be answered twice.
Nobody holds a cluster until its primary shows itself, every epoch is higher than any
before, and no order of the past is carried out. What never falls begins with the time
of the restore, also if the same backup is restored again: so the clock has to be right.`,
		Example: "  witnessd restore --config /etc/quorate/witnessd.yaml --backup quorate-20261217T050000Z.backup --key backup.key",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := readConfig(config, &Config{restoring: true})
			if err != nil {
				return err
			}
			now, err := clockOf(*clock)
			if err != nil {
				return err
			}
			if file == "" || key == "" {
				return errors.New("name the backup with --backup, and the file with its private key with --key")
			}
			b, content, err := backup.OpenFile(file, key, keys)
			if err != nil {
				return err
			}
			return restore(c.OutOrStdout(), cfg, b, content, by, now)
		},
	}
	clock = clockFlag(c)
	c.Flags().StringVarP(&config, "config", "c", "", "node configuration (YAML) of the first witness")
	c.Flags().StringVar(&file, "backup", "", "the backup")
	c.Flags().StringVar(&key, "key", "", "file with the private key that opens it")
	c.Flags().StringVar(&keys, "keys", "", "public keys of the witnesses, from `witnessctl audit keys -o json`: nothing that others made is restored")
	c.Flags().StringVar(&by, "by", "", "who does it, for the record")
	return c
}

func restore(w io.Writer, cfg *Config, b *backup.Backup, c *backup.Content, by string, now time.Time) error {
	if b.Cluster != cfg.Cluster {
		return fmt.Errorf("the backup is one of the witness cluster %q, this one is called %q: correct `cluster:`, by which the witnesses know each other", b.Cluster, cfg.Cluster)
	}
	if err := sameAuthority(cfg, c.State.Authority()); err != nil {
		return err
	}
	index, err := c.State.Beginning(now, b.Wall)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(cfg.Data, 0o700); err != nil {
		return fmt.Errorf("cannot create the data directory, check its path and owner: %w", err)
	}
	made := time.UnixMilli(b.Wall).UTC().Format("2006-01-02 15:04:05 UTC")
	cmd := witness.Restore{From: "a backup of " + made + " by " + b.Witness, By: by, Node: cfg.Node}
	if cmd.Public, cmd.Keys, err = seal.Adopt(cfg.Data, cfg.Node, c.State, c.Keys); err != nil {
		return err
	}
	s, res, _ := c.State.Apply(rebirth(c.State, index, now, cmd))
	if res.Err != nil {
		return res.Err
	}
	if err := raft.Restore(nodeOptions(cfg), s); err != nil {
		return err
	}
	if err := certify(cfg, filepath.Join(filepath.Dir(cfg.file), identityFolder), s, c.Keys); err != nil {
		return err
	}
	fmt.Fprintf(w, "restored state %s of %s\n", b.StateHash, made)
	sayBegin(w, "it goes on", s)
	others := "`witnessctl member invite` for each further witness, under a name that was never used"
	if s.Authority() == nil {
		others = "start the others with join: true and an empty data directory; witnessctl member add NAME ADDRESS"
	}
	fmt.Fprintln(w, "next: start witnessd here; "+others)
	return nil
}

// sameAuthority refuses an identity with which the witness would put another authority in the
// place of that of the backup, or not believe it. Who names files under `tls:` means to go by those.
func sameAuthority(cfg *Config, ca *member.Authority) error {
	if ca == nil || cfg.identity == nil {
		return nil
	}
	folder := filepath.Dir(cfg.identity.Files().Cert)
	same := cfg.TLS != (pki.Files{}) || slices.ContainsFunc(cfg.identity.Now().Authorities, func(c *x509.Certificate) bool {
		return string(pki.EncodeCert(c.Raw)) == ca.Cert
	})
	if key, err := os.ReadFile(filepath.Join(folder, pki.AuthorityKeyFile)); same && err == nil {
		_, err = pki.ParseAuthority([]byte(ca.Cert), key)
		same = err == nil
	}
	if same {
		return nil
	}
	return fmt.Errorf("%s is of another authority than the backup: with it no certificate of people and databases would be good any more. Nothing is changed; move that folder away, and restore makes a new one by the authority of the backup", folder)
}

// certify gives the witness a certificate, if it needs one and has none.
func certify(cfg *Config, folder string, s *witness.State, keys map[uint64][]byte) error {
	cfg.restoring = false
	ca := s.Authority()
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
	return enrol.Certify(ca, open, pki.NodeFiles(folder), cfg.Node, addresses, time.Now())
}

func recoverCommand() *cobra.Command {
	var config, name, by string
	var clock *string
	var lost []string
	c := &cobra.Command{
		Use: "recover --config FILE --i-have-lost NAME,NAME", Short: "Let the last witness go on alone when a majority is lost for good",
		Long: `recover makes a cluster of this witness alone. Stop it first. Every other witness must
be named as lost, and must never run again: two that come back would be a majority of
the old cluster, and decide otherwise. Entries that only this witness has count as
confirmed. As after a restore, nobody holds a cluster until its primary shows itself.`,
		Example: "  witnessd recover --config /etc/quorate/witnessd.yaml --i-have-lost w2,w3",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := LoadConfig(config)
			if err != nil {
				return err
			}
			now, err := clockOf(*clock)
			if err != nil {
				return err
			}
			if len(lost) == 0 {
				return errors.New("name the witnesses that are lost with --i-have-lost: all but this one")
			}
			if name == "" {
				fmt.Fprintf(c.ErrOrStderr(), "%s will never be part of this cluster again. Type the name of the cluster to go on: ", strings.Join(lost, ", "))
				line, err := bufio.NewReader(c.InOrStdin()).ReadString('\n')
				if err != nil && line == "" {
					return errors.New("nothing was typed, and nothing is changed")
				}
				name = strings.TrimSpace(line)
			}
			if name != cfg.Cluster {
				return fmt.Errorf("this cluster is not called %q: nothing is changed", name)
			}
			return recoverAlone(c.Context(), c.OutOrStdout(), cfg, lost, by, now)
		},
	}
	clock = clockFlag(c)
	c.Flags().StringVarP(&config, "config", "c", "", "node configuration (YAML) of this witness")
	c.Flags().StringSliceVar(&lost, "i-have-lost", nil, "every other witness")
	c.Flags().StringVar(&name, "cluster", "", "name of the cluster, instead of typing it")
	c.Flags().StringVar(&by, "by", "", "who does it, for the record")
	return c
}

func recoverAlone(ctx context.Context, w io.Writer, cfg *Config, lost []string, by string, now time.Time) error {
	s, err := raft.Recover(ctx, nodeOptions(cfg), lost, func(s *witness.State) (entry.Entry, error) {
		index, err := s.Beginning(now, 0)
		from := "what " + cfg.Node + " knew when " + strings.Join(lost, " and ") + " were lost"
		return rebirth(s, index, now, witness.Restore{From: from, By: by, Lost: lost}), err
	})
	if err != nil {
		return err
	}
	sayBegin(w, cfg.Node+" goes on alone", s)
	fmt.Fprintln(w, "next: start witnessd here; let new witnesses join under names that were never used; witnessctl secrets rotate")
	return nil
}
