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
	"github.com/quorate/quorate/witness/membership/enroll"
	"github.com/quorate/quorate/witness/secret/seal"
)

func (a *app) backupCommand() command {
	return command{
		use: "backup", short: "Create and verify backups of the witness cluster's state",
		example: "  witnessctl backup key create --out backup.key\n  witnessctl backup create\n" +
			"  witnessctl backup verify quorate-20261217T050000Z.backup --key backup.key",
		sub: []command{
			{
				use: "create [--out FILE]", flags: a.createBackup, short: "Create a backup and save it to a file",
				long: `Downloads a backup of the witness cluster's state. It includes the configuration, the
failover history and the keys that encrypt the secrets. The backup is encrypted with the
public keys in the backup.recipients setting, and signed by the witness that created it. By
default, each witness also writes a daily backup to its own disk.`,
				example: "  witnessctl backup create --out /mnt/safe/quorate.backup",
			},
			{
				use:     "status",
				run:     showPath(a, "/v1/backup", writeBackups),
				short:   "Show the status of a witness's local backups",
				example: "  witnessctl backup status --server https://10.0.1.11:8080",
			},
			{
				use:     "show FILE",
				args:    cobra.ExactArgs(1),
				run:     a.showBackup,
				short:   "Show the metadata of a backup file (needs no key)",
				example: "  witnessctl backup show quorate-20261217T050000Z.backup",
			},
			{
				use:   "verify FILE --key FILE",
				args:  cobra.ExactArgs(1),
				flags: a.verifyBackup,
				short: "Verify a backup by restoring it in memory",
				long: `Decrypts a backup, restores it in memory, and verifies the checksum of the restored data.
The command also checks the signature and decrypts every secret. If you pass your
witnesses' public keys with --keys, the command also verifies that one of those witnesses
created the backup.

Run this on another machine every few months, to be sure that you can restore.`,
				example: "  witnessctl backup verify quorate-20261217T050000Z.backup --key backup.key --keys keys.json",
			},
			{
				use: "key", short: "Manage the keys that decrypt backups",
				example: "  witnessctl backup key create --out backup.key",
				sub: []command{
					{
						use:   "create --out FILE",
						flags: a.createBackupKey,
						short: "Create a backup encryption key, and print the YAML to add to the configuration",
						long: `Creates a key pair in the age format. Backups cannot be decrypted without the private
key file, so store it in two safe places away from the witnesses. Add the public key to the
setting backup.recipients, which can list several keys.`,
						example: "  witnessctl backup key create --out backup.key",
					},
				},
			},
		},
	}
}

// createBackupKey defines the flags of `backup key create` and returns its action, which writes a
// new private key to a file and prints the public key.
func (a *app) createBackupKey(c *cobra.Command) action {
	var out string
	c.Flags().StringVar(&out, "out", "", "path of the new key file (must not exist)")
	_ = c.MarkFlagRequired("out")
	return func(_ context.Context, _ []string) error {
		today := time.Now().UTC().Format(time.DateOnly)
		private, public, err := backup.GenerateKey("Quorate backup key, created " + today)
		if err != nil {
			return err
		}
		// CreateFile fails if the file exists, so a key that is in use is never overwritten.
		if err := pki.CreateFile(out, []byte(private), 0o600); err != nil {
			return fmt.Errorf("cannot write the key file: %w", err)
		}
		return a.print(map[string]string{"public": public, "file": out}, func(w io.Writer) {
			fmt.Fprintf(w, "Wrote the private key to %s. Store it in a safe place, away from the witnesses.\n"+
				"Add the public key to the configuration:\nbackup:\n  recipients: [%s]\n", out, public)
		})
	}
}

// createBackup defines the flags of `backup create` and returns its action, which downloads an
// encrypted backup from a witness and saves it to a file.
func (a *app) createBackup(c *cobra.Command) action {
	var out string
	c.Flags().StringVar(&out, "out", "", "file to write (default: CLUSTER-TIME.backup)")
	return func(ctx context.Context, _ []string) error {
		var raw []byte
		request := apiCall{method: http.MethodPost, path: "/v1/backup", isRepeatable: true, isHarmless: true}
		if err := a.send(ctx, request, &raw); err != nil {
			return err
		}
		b, err := backup.Read(bytes.NewReader(raw))
		if err != nil {
			return err
		}
		out = cmp.Or(out, b.Cluster+"-"+time.UnixMilli(b.Wall).UTC().Format("20060102T150405Z")+".backup")
		if err := atomicfile.Write(out, raw, 0o600); err != nil {
			return fmt.Errorf("cannot write the backup file: %w", err)
		}
		return a.printBackup(b, out)
	}
}

// writeBackups prints the status of the backups that one witness keeps on its own disk.
func writeBackups(w io.Writer, body *api.BackupBody) {
	if body.Recipients == 0 {
		writeLine(w, "Backups are disabled, because `backup.recipients` lists no encryption key. "+
			"Create a key with `witnessctl backup key create`.")
		return
	}
	if body.Dir == "" {
		fmt.Fprintf(w, "Witness %s has not checked its backups yet. Run this command again in a minute.\n", body.Node)
		return
	}
	last := "No backup has been made yet."
	if !body.Last.IsZero() {
		last = "The latest backup contains all changes up to " + formatTime(body.Last) + "."
	}
	fmt.Fprintf(w, "Witness %s has %s in %s. %s\n", body.Node, formatCount(body.Copies, "backup"), body.Dir, last)
	if body.Overdue {
		fmt.Fprintln(w,
			"! A backup is overdue, because none has succeeded within the time set in `backup.alert_after`.")
	}
	if body.Error != "" {
		fmt.Fprintln(w, "! The last backup attempt failed:", body.Error)
	}
}

func (a *app) showBackup(_ context.Context, args []string) error {
	b, err := backup.ReadFile(args[0])
	if err != nil {
		return err
	}
	return a.printBackup(b, args[0])
}

// printBackup prints the unencrypted metadata of a backup. It does not verify the signature.
func (a *app) printBackup(b *backup.Backup, file string) error {
	return a.print(b.Manifest, func(w io.Writer) {
		taken := formatTime(time.UnixMilli(b.Wall))
		fmt.Fprintf(w, "%s (%s)\ncontains all changes up to %s\ncreated by witness %s (version %s)\n",
			file, formatBytes(int64(b.Size)), taken, b.Witness, b.Version)
		fmt.Fprintf(w, "witness cluster %s (ID %s), Raft log index %d\n", b.Cluster, b.ClusterID, b.Index)
		fmt.Fprintf(w, "incarnation %d (a counter that increases each time the witnesses are restored or recovered)\n",
			b.Incarnation+1)
		fmt.Fprintf(w, "feature level %d (determines which Quorate versions can restore this backup)\n", b.FeatureLevel)
		fmt.Fprintf(w, "state hash %s\n", b.StateHash)
		signed := "NOT SIGNED, so the backup's origin cannot be verified. The witness had no registered signing key " +
			"when it made the backup"
		if b.Signature != nil {
			signed = "signed with key " + b.Signature.KeyID + " (check the signature with `witnessctl backup verify`)"
		}
		fmt.Fprintf(w, "%s\nencrypted with these public keys: %s\n", signed, strings.Join(b.Recipients, ", "))
	})
}

// backupCheck is the output of `backup verify`.
type backupCheck struct {
	StateHash string `json:"state_hash"`
	Signed    bool   `json:"signed"`
	Trusted   bool   `json:"trusted"` // Trusted is set if a key from --keys has signed the backup.
	Clusters  int    `json:"clusters"`
	Hosts     int    `json:"hosts"`
	Keys      int    `json:"keys"`
	Events    int    `json:"events"`
	Secrets   int    `json:"secrets"`
}

// verifyBackup defines the flags of `backup verify` and returns its action. The action decrypts a
// backup, restores it in memory, and checks that all secrets and the CA key can be decrypted.
func (a *app) verifyBackup(c *cobra.Command) action {
	var key, keys, extract string
	c.Flags().StringVar(&key, "key", "", "file with the private backup key")
	c.Flags().StringVar(&keys, "keys", "",
		"`FILE` with the public keys of the witnesses, from 'witnessctl audit keys -o json'")
	c.Flags().StringVar(&extract, "extract", "",
		"extract the files in the backup, such as DNSSEC key files, into the given directory")
	_ = c.MarkFlagRequired("key")
	return func(_ context.Context, args []string) error {
		b, content, err := backup.DecryptFile(args[0], key, keys)
		if err != nil {
			return err
		}
		s := content.State
		out := backupCheck{
			Trusted:   keys != "",
			StateHash: b.StateHash,
			Signed:    b.Signature != nil,
			Clusters:  len(s.Config.Clusters),
			Hosts:     len(s.Config.Hosts),
			Keys:      s.KV.Len(),
		}
		for range s.Events(0) {
			out.Events++
		}
		if out.Secrets, err = seal.VerifySecrets(s.Config, content.DataKeys); err != nil {
			return fmt.Errorf("the backup is not fully usable: %w", err)
		}
		if ca := s.CA(); ca != nil {
			open := func(place, text string) (string, error) { return seal.OpenText(content.DataKeys, place, text) }
			if _, err := enroll.DecryptCA(ca, open); err != nil {
				return err
			}
		}
		if err := extractFiles(extract, content.Files); err != nil {
			return err
		}
		return a.print(out, func(w io.Writer) {
			clusters := formatCount(out.Clusters, "cluster")
			hosts := formatCount(out.Hosts, "host")
			storedKeys := formatCount(out.Keys, "etcd key")
			events := formatCount(out.Events, "event")
			secrets := formatCount(out.Secrets, "secret")
			fmt.Fprintf(w, "The backup is valid (state hash %s).\n"+
				"It contains %s, %s, %s, %s and %s. All secrets can be decrypted.\n", out.StateHash,
				clusters, hosts, storedKeys, events, secrets)
			if !out.Trusted {
				writeLine(w, "The origin of the backup was not verified. Anyone who knows the public backup key "+
					"could have created this file.\nTo verify the origin, save the output of `witnessctl audit keys "+
					"-o json` in a file. Then pass that file to --keys.")
			}
		})
	}
}

// extractFiles writes the files from a backup into dir, or does nothing if dir is empty. It rejects
// a name that points outside dir.
func extractFiles(dir string, files map[string][]byte) error {
	if dir == "" {
		return nil
	}
	for name, raw := range files {
		if !filepath.IsLocal(name) {
			return fmt.Errorf("cannot extract %q from the backup. Its path is outside the target directory",
				name)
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
