package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/member/enrol"
	"github.com/quorate/quorate/witness/secret/seal"
)

func (a *app) backupCommand() command {
	return command{
		use: "backup", short: "Backups of all that the witnesses agree on",
		example: "  witnessctl backup key new --out backup.key\n  witnessctl backup create\n  witnessctl backup verify quorate-20261217T050000Z.backup --key backup.key",
		sub: []command{
			{
				use: "create [--out FILE]", flags: a.createBackup, short: "Take a backup of now",
				long: `create fetches a backup: the state, with the configuration and the history, and the keys
of its secrets. It is encrypted to the declared recipients and signed by the witness
that made it. Every witness writes one to its own disk each day as well.`,
				example: "  witnessctl backup create --out /mnt/safe/quorate.backup",
			},
			{
				use: "status", run: show(a, "/v1/backup", writeBackups), short: "The backups that a witness keeps on its own disk",
				example: "  witnessctl backup status --server https://10.0.1.11:8080",
			},
			{
				use: "show FILE", args: cobra.ExactArgs(1), run: a.showBackup, short: "What a backup is one of; needs no key",
				example: "  witnessctl backup show quorate-20261217T050000Z.backup",
			},
			{
				use: "verify FILE --key FILE", args: cobra.ExactArgs(1), flags: a.verifyBackup, short: "Restore a backup in memory and compare it with what the witness had",
				long: `verify opens a backup, makes the state anew in memory, compares its hash with the one
that the witness had, checks the signature, and opens every secret with the keys that
are in it. Do it on another machine, every few months: a backup that nobody has opened
is none. With --keys it also says whether one of your witnesses made it.`,
				example: "  witnessctl backup verify quorate-20261217T050000Z.backup --key backup.key --keys keys.json",
			},
			{
				use: "key", short: "Keys that open backups",
				example: "  witnessctl backup key new --out backup.key",
				sub: []command{
					{
						use: "new --out FILE", flags: a.newBackupKey, short: "Make a key that opens backups, and print what to declare",
						long: `new makes a key of age. The file is the only thing that opens the backups: keep it away
from the witnesses, in two safes. Its public half is declared; several may be.`,
						example: "  witnessctl backup key new --out backup.key",
					},
				},
			},
		},
	}
}

func (a *app) newBackupKey(c *cobra.Command) action {
	var out string
	c.Flags().StringVar(&out, "out", "", "file to write; it must not exist")
	_ = c.MarkFlagRequired("out")
	return func(_ context.Context, _ []string) error {
		private, public, err := backup.NewKey("opens backups of Quorate; made " + time.Now().UTC().Format(time.DateOnly))
		if err != nil {
			return err
		}
		if err := pki.WriteNew(out, []byte(private), 0o600); err != nil { // never over a key that is in use
			return fmt.Errorf("the key is not written: %w", err)
		}
		return a.print(map[string]string{"public": public, "file": out}, func(w io.Writer) {
			fmt.Fprintf(w, "%s opens the backups: put it into a safe, away from the witnesses\ndeclare its public half:\nbackup:\n  recipients: [%s]\n", out, public)
		})
	}
}

func (a *app) createBackup(c *cobra.Command) action {
	var out string
	c.Flags().StringVar(&out, "out", "", "file to write (default: made of the cluster's name and the time)")
	return func(ctx context.Context, _ []string) error {
		var raw []byte
		if err := a.send(ctx, call{method: http.MethodPost, path: "/v1/backup", again: true}, &raw); err != nil {
			return err
		}
		b, err := backup.Read(bytes.NewReader(raw))
		if err != nil {
			return err
		}
		out = cmp.Or(out, b.Cluster+"-"+time.UnixMilli(b.Wall).UTC().Format("20060102T150405Z")+".backup")
		if err := atomicfile.Write(out, raw, 0o600); err != nil {
			return fmt.Errorf("the backup is not written: %w", err)
		}
		return a.printBackup(b, out)
	}
}

func writeBackups(w io.Writer, body *api.BackupBody) {
	if body.Recipients == 0 {
		fmt.Fprintln(w, "none are made: nobody is declared who could open them (backup.recipients)")
		return
	}
	last := "there is none yet"
	if !body.Last.IsZero() {
		last = "the newest holds everything up to " + when(body.Last)
	}
	fmt.Fprintf(w, "%s keeps %d in %s; %s\n", body.Node, body.Copies, body.Dir, last)
	if body.Late {
		fmt.Fprintln(w, "! that is older than the configuration allows")
	}
	if body.Fault != "" {
		fmt.Fprintln(w, "! the last attempt failed:", body.Fault)
	}
}

func (a *app) showBackup(_ context.Context, args []string) error {
	b, err := backup.ReadFile(args[0])
	if err != nil {
		return err
	}
	return a.printBackup(b, args[0])
}

func (a *app) printBackup(b *backup.Backup, file string) error {
	return a.print(b.Manifest, func(w io.Writer) {
		fmt.Fprintf(w, "%s: %s of %s, by %s (%s)\n", file, size(int64(b.Size)), when(time.UnixMilli(b.Wall)), b.Witness, b.Version)
		fmt.Fprintf(w, "cluster %s %s, incarnation %d, index %d, feature level %d\n", b.Cluster, b.ClusterID, b.Life+1, b.Index, b.Level)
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

func (a *app) verifyBackup(c *cobra.Command) action {
	var key, keys, extract string
	c.Flags().StringVar(&key, "key", "", "file with the private key")
	c.Flags().StringVar(&keys, "keys", "", "public keys of the witnesses, a `FILE` from: witnessctl audit keys -o json")
	c.Flags().StringVar(&extract, "extract", "", "directory for the files in it that are no part of the state, such as DNSSEC keys")
	_ = c.MarkFlagRequired("key")
	return func(_ context.Context, args []string) error {
		b, content, err := backup.OpenFile(args[0], key, keys)
		if err != nil {
			return err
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
				fmt.Fprintln(w, "who made it was not checked: whoever knows the public half of the key can make one up; give --keys, a `FILE` from: witnessctl audit keys -o json")
			}
		})
	}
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
		if err := atomicfile.Write(path, raw, 0o600); err != nil {
			return err
		}
	}
	return nil
}
