package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/api"
)

// dnsKeyCommand defines `dns key`. Its subcommands manage the DNSSEC keys that the witnesses store
// encrypted in the Raft log. The exceptions are `generate` and `ds`, which work on files and
// contact no witness.
func (a *app) dnsKeyCommand() command {
	return command{
		use: "key", short: "Manage DNSSEC keys",
		example: "  witnessctl dns key generate db.example.org --out db.example.org.key",
		sub: []command{
			{
				use:   "list",
				run:   showPath(a, "/v1/zone-keys", writeZoneKeys),
				short: "List the DNSSEC keys that the witnesses store, and their rollover status",
			},
			{
				use:     "add ZONE",
				args:    cobra.ExactArgs(1),
				changes: reasonOptional,
				flags:   a.addZoneKey,
				short:   "Enable DNSSEC for a zone, or start a key rollover",
				long: "Generates a key and stores it encrypted in the Raft log. The private key is never shown.\nIf " +
					"the zone has no key yet, the witnesses immediately sign the zone with the new key.\nOtherwise, " +
					"the command starts a rollover, during which both keys sign the zone.\n\nWait until `witnessctl " +
					"dns key list` shows the key as ready (two hours in a rollover). Then\nadd the key's DS record " +
					"to the parent zone. A parent that supports CDS records does this for\nyou. The witnesses detect " +
					"the new DS record automatically. In a rollover, they remove the\nold key after the old DS " +
					"record has expired from caches.\n\nWith --zsk, the command generates a zone signing key (ZSK). " +
					"The ZSK then signs the\nrecords, and the existing key signs only the DNSKEY set. Repeat the " +
					"command to replace the\nZSK. Replacing the ZSK needs no change in the parent zone.",
				example: "  witnessctl dns key add db.example.org\n  witnessctl dns key add db.example.org --zsk",
			},
			{
				use:     "ds-published ZONE",
				args:    cobra.ExactArgs(1),
				changes: reasonOptional,
				flags: a.confirmDSChange(api.ZoneKeyRequest{DSPublished: true},
					"how long to keep the old DNSSEC key. Use the TTL of the old DS record or the longest TTL in your "+
						"zone, whichever is longer"),
				short: "Confirm that the parent zone has the DS record of the new DNSSEC key",
				long: `Tell the witnesses that the parent zone has published the new DS record. Check the parent
zone yourself first. You need this command only if the witnesses cannot query the parent
zone. Otherwise, the witnesses detect the new DS record automatically. The witnesses
remove the old DNSSEC key after the old key's DS record has expired from resolver caches.`,
				example: "  witnessctl dns key ds-published db.example.org --ds-ttl 24h",
			},
			{
				use:     "remove ZONE",
				args:    cobra.ExactArgs(1),
				changes: reasonOptional,
				run:     a.sendZoneKeyRequest(api.ZoneKeyRequest{Disable: "start"}),
				short:   "Disable DNSSEC for a zone without causing validation failures",
				long: "Publishes CDS and CDNSKEY records that ask the parent zone to delete the zone's DS\n" +
					"records. If the parent ignores CDS and CDNSKEY, delete the DS records yourself. The\n" +
					"witnesses query the parent's name servers to detect the deletion. The zone then stays\n" +
					"signed for at least one day, and longer if resolvers may still cache the DS\n" +
					"records. While the zone is still signed, you can undo the removal with\n" +
					"`witnessctl dns key cancel-removal`.\n\n" +
					"If the zone has already been removed from the Quorate configuration, the command deletes\n" +
					"the zone's keys immediately.",
				example: "  witnessctl dns key remove db.example.org",
			},
			{
				use:     "cancel-removal ZONE",
				args:    cobra.ExactArgs(1),
				changes: reasonOptional,
				run:     a.sendZoneKeyRequest(api.ZoneKeyRequest{Disable: "cancel"}),
				short:   "Cancel the removal of DNSSEC from a zone",
				example: "  witnessctl dns key cancel-removal db.example.org",
			},
			{
				use:     "ds-withdrawn ZONE",
				args:    cobra.ExactArgs(1),
				changes: reasonOptional,
				flags: a.confirmDSChange(api.ZoneKeyRequest{Disable: "ds-withdrawn"},
					"how long resolvers may still cache the deleted DS record. "+
						"Use the TTL that the record had in the parent zone"),
				short: "Confirm that the parent zone has deleted the DS record, to finish DNSSEC removal",
				long: "Tell the witnesses that the parent zone no longer has DS records for your zone. First run\n" +
					"`witnessctl dns key remove`, delete the DS records, and check that they are gone.\n\n" +
					"You need this command only if the witnesses cannot query the\n" +
					"parent zone. The witnesses stop signing the zone after the deleted DS records have expired\n" +
					"from resolver caches.",
				example: "  witnessctl dns key ds-withdrawn db.example.org --ds-ttl 24h",
			},
			{
				use:   "generate ZONE --out FILE",
				args:  cobra.ExactArgs(1),
				flags: a.createKeyFile,
				short: "Generate a DNSSEC key file and print its DS record",
				long: `Writes a DNSSEC private key of algorithm 13 (ECDSA P-256 with SHA-256) to a file.
Copy the file to every witness, add it to dns.keys in each witnessd.yaml, and restart
the witnesses one at a time. Add the DS record to the parent zone only after every
witness has restarted.

By default, the generated key signs all records of the zone, including the DNSKEY set.
With --zsk, the key is a zone signing key (ZSK), which has no DS record. A zone with a ZSK
also needs a key signing key (KSK). To mark a key as the KSK, set "ksk: true" for that key
under dns.keys.`,
				example: "  witnessctl dns key generate db.example.org --out db.example.org.key",
			},
			{
				use:     "ds ZONE FILE",
				args:    cobra.ExactArgs(2),
				run:     a.printKeyFileDS,
				short:   "Print the DS record of a key file",
				example: "  witnessctl dns key ds db.example.org db.example.org.key",
			},
		},
	}
}

// createKeyFile defines the flags of `dns key generate` and returns its action, which writes a new
// DNSSEC private key to a file and prints its DS record.
func (a *app) createKeyFile(c *cobra.Command) action {
	out := c.Flags().String("out", "", "path of the new key file (must not exist)")
	zsk := c.Flags().Bool("zsk", false,
		"generate a zone signing key (ZSK). The zone then also needs a separate key signing key (KSK)")
	_ = c.MarkFlagRequired("out")
	return func(_ context.Context, args []string) error {
		key, err := dnsfailover.NewSigningKey(args[0], !*zsk)
		if err != nil {
			return err
		}
		// CreateFile fails if the file exists, so a key that is in use is never overwritten.
		if err := pki.CreateFile(*out, []byte(key.Private), 0o600); err != nil {
			return fmt.Errorf("cannot write the key file: %w", err)
		}
		return printDS(a, args[0], key)
	}
}

// printKeyFileDS runs `dns key ds`, which prints the DS record for the key in a file.
func (a *app) printKeyFileDS(_ context.Context, args []string) error {
	text, err := os.ReadFile(args[1])
	if err != nil {
		return err
	}
	return printDS(a, args[0], dnsfailover.SigningKey{Private: string(text), SEP: true})
}

// printDS prints the DS record of a key, which belongs in the parent zone. A zone signing key (one
// without the SEP flag) has no DS record.
func printDS(a *app, zone string, key dnsfailover.SigningKey) error {
	record := ""
	if key.SEP {
		var err error
		if record, err = key.DS(zone); err != nil {
			return fmt.Errorf("cannot create a DS record for %s from this key: %w", zone, err)
		}
	}
	return a.print(map[string]string{"zone": zone, "ds": record}, func(w io.Writer) {
		if record != "" {
			startDocument(w)
			_, _ = fmt.Fprintln(w, record)
		}
	})
}

// sendZoneKeyRequest returns an action that sends the request for the zone in its first argument,
// and prints the resulting keys.
func (a *app) sendZoneKeyRequest(request api.ZoneKeyRequest) action {
	return func(ctx context.Context, args []string) error {
		request.By = a.by
		return sendAndPrint(ctx, a, postCall(apiPath("zone-keys", args[0]), request), writeZoneKeys)
	}
}

// addZoneKey defines the flags of `dns key add` and returns its action, which has the witnesses
// generate a new key for a zone.
func (a *app) addZoneKey(c *cobra.Command) action {
	zsk := c.Flags().Bool("zsk", false,
		"add a zone signing key (ZSK), and keep the existing key as the key signing key")
	return func(ctx context.Context, args []string) error {
		return a.sendZoneKeyRequest(api.ZoneKeyRequest{ZSK: *zsk})(ctx, args)
	}
}

// confirmDSChange returns the flag definition and the action of a command that confirms a change of
// the DS record in the parent zone. Its flag --ds-ttl tells the witnesses how long resolvers may
// still have the old record in their caches.
func (a *app) confirmDSChange(request api.ZoneKeyRequest, usage string) func(*cobra.Command) action {
	return func(c *cobra.Command) action {
		ttl := c.Flags().Duration("ds-ttl", 24*time.Hour, usage)
		return func(ctx context.Context, args []string) error {
			request.DSTTL = ttl.String()
			return a.sendZoneKeyRequest(request)(ctx, args)
		}
	}
}

// writeZoneKeys prints the DNSSEC keys with their rollover stage, and the DS records that must be
// added to the parent zone.
func writeZoneKeys(w io.Writer, body *api.ZoneKeysBody) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Zone", "Key", "Signs", "Stage", "Next step"}}
	for _, k := range body.Keys {
		next := map[string]string{
			"incoming": "ready in " + formatSeconds(k.SecondsLeft),
			"ready":    "add the DS record to the parent zone",
			"active":   "-",
			"leaving":  "removed in " + formatSeconds(k.SecondsLeft),
			"ending":   "delete the DS record from the parent zone",
			"idle": "removed in " + formatSeconds(k.SecondsLeft) + ", unless you add the zone to the " +
				"configuration again",
		}[k.Stage]
		// A zone signing key, which signs only the records, has no DS record. It needs no step in
		// the parent zone.
		if k.Signs == "records" && k.Stage == "incoming" {
			next = "starts signing in " + formatSeconds(k.SecondsLeft)
		}
		t.add(k.Zone, k.ID, k.Signs, k.Stage, next)
	}
	t.write(w)
	for _, k := range body.Keys {
		switch {
		case k.DS != "" && k.Stage == "ready":
			// The record is on an indented line, which is never wrapped.
			fmt.Fprintf(w, "Add this DS record to the parent zone:\n  %s\n", k.DS)
		case k.DS != "" && k.Stage == "incoming":
			// If the DS record were added too early, resolvers would treat the zone as forged.
			writeLinesf(w, "Wait %s before you add the DS record to the parent zone. Adding it earlier could break "+
				"DNSSEC validation. The record is: %s\n", formatSeconds(k.SecondsLeft), k.DS)
		}
	}
}
