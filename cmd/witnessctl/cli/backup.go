package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"quorate/witness/backup"
	"quorate/witness/httpapi"
	"quorate/witness/member/enrol"
	"quorate/witness/secret/seal"
)

func backupCommand(a *app) *cobra.Command {
	return group("backup", "Backups of all that the witnesses agree on", "  witnessctl backup key new --out backup.key\n  witnessctl backup create\n  witnessctl backup verify quorate-20261217T050000Z.backup --key backup.key",
		backupCreateCommand(a), backupStatusCommand(a), backupShowCommand(a), backupVerifyCommand(a),
		group("key", "Keys that open backups", "  witnessctl backup key new --out backup.key", backupKeyCommand(a)))
}

func backupKeyCommand(a *app) *cobra.Command {
	var out string
	c := &cobra.Command{
		Use: "new --out FILE", Short: "Make a key that opens backups, and print what to declare",
		Long: `new makes a key of age. The file is the only thing that opens the backups: keep it away
from the witnesses, in two safes. Its public half is declared; several may be.`,
		Example: "  witnessctl backup key new --out backup.key", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			private, public, err := backup.NewKey("opens backups of Quorate; made " + time.Now().UTC().Format(time.DateOnly))
			if err != nil {
				return err
			}
			f, err := os.OpenFile(out, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // never over a key that is in use
			if err != nil {
				return fmt.Errorf("the key is not written: %w", err)
			}
			_, err = f.WriteString(private)
			if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
				return fmt.Errorf("the key is not written: %w", err)
			}
			return a.print(map[string]string{"public": public, "file": out}, func(w io.Writer) {
				fmt.Fprintf(w, "%s opens the backups: put it into a safe, away from the witnesses\ndeclare its public half:\nbackup:\n  recipients: [%s]\n", out, public)
			})
		},
	}
	c.Flags().StringVar(&out, "out", "", "file to write; it must not exist")
	_ = c.MarkFlagRequired("out")
	return c
}

func backupCreateCommand(a *app) *cobra.Command {
	var out string
	c := &cobra.Command{
		Use: "create [--out FILE]", Short: "Take a backup of now",
		Long: `create fetches a backup: the state, with the configuration and the history, and the keys
of its secrets. It is encrypted to the declared recipients and signed by the witness
that made it. Every witness writes one to its own disk each day as well.`,
		Example: "  witnessctl backup create --out /mnt/safe/quorate.backup", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			var raw []byte
			if err := a.send(c.Context(), call{method: http.MethodPost, path: "/v1/backup", again: true}, &raw); err != nil {
				return err
			}
			b, err := backup.Read(bytes.NewReader(raw))
			if err != nil {
				return err
			}
			if out == "" {
				out = b.Cluster + "-" + time.UnixMilli(b.Wall).UTC().Format("20060102T150405Z") + ".backup"
			}
			if err := backup.Save(out, raw); err != nil {
				return fmt.Errorf("the backup is not written: %w", err)
			}
			return a.printBackup(b, out)
		},
	}
	c.Flags().StringVar(&out, "out", "", "file to write (default: made of the cluster's name and the time)")
	return c
}

func backupStatusCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "The backups that a witness keeps on its own disk",
		Example: "  witnessctl backup status --server https://10.0.1.11:8080", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			var body httpapi.BackupBody
			if err := a.get(c.Context(), "/v1/backup", nil, &body); err != nil {
				return err
			}
			return a.print(body, func(w io.Writer) {
				if body.Recipients == 0 {
					fmt.Fprintln(w, "none are made: nobody is declared who could open them (backup.recipients)")
					return
				}
				last := "there is none yet"
				if body.Last > 0 {
					last = "the newest holds everything up to " + when(body.Last)
				}
				fmt.Fprintf(w, "%s keeps %d in %s; %s\n", body.Node, body.Copies, body.Dir, last)
				if body.Late {
					fmt.Fprintln(w, "! that is older than the configuration allows")
				}
				if body.Fault != "" {
					fmt.Fprintln(w, "! the last attempt failed:", body.Fault)
				}
			})
		},
	}
}

func backupShowCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show FILE", Short: "What a backup is one of; needs no key",
		Example: "  witnessctl backup show quorate-20261217T050000Z.backup", Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			b, err := readBackup(args[0])
			if err != nil {
				return err
			}
			return a.printBackup(b, args[0])
		},
	}
}

func readBackup(path string) (*backup.Backup, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return backup.Read(f)
}

func (a *app) printBackup(b *backup.Backup, file string) error {
	return a.print(b.Manifest, func(w io.Writer) {
		fmt.Fprintf(w, "%s: %s of %s, by %s (%s)\n", file, size(int64(b.Size)), when(b.Wall), b.Witness, b.Version)
		fmt.Fprintf(w, "cluster %s %s, life %d, index %d, feature level %d\n", b.Cluster, b.ClusterID, b.Life+1, b.Index, b.Level)
		fmt.Fprintf(w, "state %s\n", b.StateHash)
		signed := "NOT SIGNED: the witness had published no key yet"
		if b.Signature != nil {
			signed = "signed with key " + b.Signature.Key + ", which verify checks"
		}
		fmt.Fprintf(w, "%s\nopened by the private halves of %s\n", signed, strings.Join(b.Recipients, ", "))
	})
}

// backupCheck is what verify found.
type backupCheck struct {
	StateHash string `json:"state_hash"`
	Signed    bool   `json:"signed"`
	Trusted   bool   `json:"trusted"` // by a key from --keys
	Clusters  int    `json:"clusters"`
	Hosts     int    `json:"hosts"`
	Keys      int    `json:"keys"`
	Events    int    `json:"events"`
	Secrets   int    `json:"secrets"`
}

func backupVerifyCommand(a *app) *cobra.Command {
	var key, keys, extract string
	c := &cobra.Command{
		Use: "verify FILE --key FILE", Short: "Restore a backup in memory and compare it with what the witness had",
		Long: `verify opens a backup, makes the state anew in memory, compares its hash with the one
that the witness had, checks the signature, and opens every secret with the keys that
are in it. Do it on another machine, every few months: a backup that nobody has opened
is none. With --keys it also says whether one of your witnesses made it.`,
		Example: "  witnessctl backup verify quorate-20261217T050000Z.backup --key backup.key --keys keys.json", Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			b, err := readBackup(args[0])
			if err != nil {
				return err
			}
			k, err := os.Open(key)
			if err != nil {
				return err
			}
			defer k.Close()
			content, err := b.Open(k)
			if err != nil {
				return err
			}
			if keys != "" {
				if err := b.Trusted(keys); err != nil {
					return err
				}
			}
			s := content.State
			out := backupCheck{Trusted: keys != "", StateHash: b.StateHash, Signed: b.Signature != nil, Clusters: len(s.Config.Clusters), Hosts: len(s.Config.Hosts), Keys: s.KV.Len()}
			for range s.Events(0) {
				out.Events++
			}
			if out.Secrets, err = seal.Check(s.Config, content.Keys); err != nil {
				return fmt.Errorf("a secret cannot be opened with the keys in the backup: %w", err)
			}
			if ca := s.Authority(); ca != nil {
				open := func(place, text string) (string, error) { return seal.OpenText(content.Keys, place, text) }
				if _, err := enrol.OpenAuthority(ca, open); err != nil {
					return err
				}
			}
			if err := extractFiles(extract, content.Files); err != nil {
				return err
			}
			return a.print(out, func(w io.Writer) {
				fmt.Fprintf(w, "good: state %s\n%s, %s, %s, %s, %s that can be opened\n", out.StateHash,
					count(out.Clusters, "cluster"), count(out.Hosts, "host"), count(out.Keys, "key"), count(out.Events, "event"), count(out.Secrets, "secret"))
				if !out.Trusted {
					fmt.Fprintln(w, "who made it was not checked: whoever knows the public half of the key can make one up; give --keys, from `witnessctl audit keys -o json`")
				}
			})
		},
	}
	c.Flags().StringVar(&key, "key", "", "file with the private key")
	c.Flags().StringVar(&keys, "keys", "", "public keys of the witnesses, from `witnessctl audit keys -o json`")
	c.Flags().StringVar(&extract, "extract", "", "directory for the files in it that are no part of the state, such as DNSSEC keys")
	_ = c.MarkFlagRequired("key")
	return c
}

func extractFiles(dir string, files map[string][]byte) error {
	if dir == "" {
		return nil
	}
	for name, raw := range files {
		if !filepath.IsLocal(name) {
			return fmt.Errorf("the backup holds a file called %q, which is not written", name)
		}
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		if err := backup.Save(path, raw); err != nil {
			return err
		}
	}
	return nil
}
