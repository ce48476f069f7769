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

// dnsKeyCommand is about keys that the witnesses keep, sealed in their log; new and ds work on files and ask no witness.
func (a *app) dnsKeyCommand() command {
	return command{
		use: "key", short: "Keys that sign zones (DNSSEC)",
		example: "  witnessctl dns key new db.example.org --out db.example.org.key",
		sub: []command{
			{use: "list", run: show(a, "/v1/zone-keys", writeZoneKeys), short: "The keys that the witnesses keep, and how far a roll-over is"},
			{
				use: "add ZONE", args: cobra.ExactArgs(1), changes: recorded, flags: a.addZoneKey, short: "Sign a zone, or begin to replace its key",
				long: `add makes a key that no person ever sees: it stands sealed in the log of the witnesses,
which all sign with it. The first key signs the zone at once. A second one begins a
roll-over: both sign. After two hours "list" shows the DS record for the parent zone as
ready; that of the first key when unsigned answers are forgotten everywhere. Give it to
the parent, or let the parent read the CDS record. The witnesses look for it there, and
take the old key away when its DS record is forgotten.

With --zsk it makes a zone signing key: from then on that one signs the records, and the
other only the keys. It is replaced by the same command, which needs nothing of the parent.`,
				example: "  witnessctl dns key add db.example.org\n  witnessctl dns key add db.example.org --zsk",
			},
			{
				use: "ds-seen ZONE", args: cobra.ExactArgs(1), changes: recorded, flags: a.afterDS(api.ZoneKeyOrder{Seen: true}, "TTL of the old DS record in the parent zone, or the longest TTL of the zone if that is longer"),
				short: "Say that the parent zone has the DS record of the new key",
				long: `ds-seen is for parent zones that the witnesses cannot ask by themselves, which they do
every five minutes at first. The old key goes when its DS record is forgotten.`,
				example: "  witnessctl dns key ds-seen db.example.org --ds-ttl 24h",
			},
			{
				use: "remove ZONE", args: cobra.ExactArgs(1), changes: recorded, run: a.zoneKey(api.ZoneKeyOrder{Leave: "begin"}), short: "Let a zone leave DNSSEC, without a moment in which resolvers take it for forged",
				long: `remove asks the parent zone to delete the DS records of a zone, by CDS and CDNSKEY records; if
it does not read those, delete them there yourself. The witnesses look whether they are gone at
every name server of the parent, and sign the zone until nobody can remember them, a day at
least. Until then "keep" takes it back. The keys of a zone that is declared no more go at once.`,
				example: "  witnessctl dns key remove db.example.org",
			},
			{
				use: "keep ZONE", args: cobra.ExactArgs(1), changes: recorded, run: a.zoneKey(api.ZoneKeyOrder{Leave: "back"}), short: "Take back that a zone leaves DNSSEC",
				example: "  witnessctl dns key keep db.example.org",
			},
			{
				use: "ds-gone ZONE", args: cobra.ExactArgs(1), changes: recorded, flags: a.afterDS(api.ZoneKeyOrder{Leave: "ds-gone"}, "TTL that the DS record had in the parent zone"),
				short: "Say that the parent zone has no DS record any more",
				long: `ds-gone is for parent zones that the witnesses cannot ask by themselves, after "remove". The
zone is signed no more when its DS records are forgotten.`,
				example: "  witnessctl dns key ds-gone db.example.org --ds-ttl 24h",
			},
			{
				use: "new ZONE --out FILE", args: cobra.ExactArgs(1), flags: a.newKeyFile, short: "Make a key that signs a zone, and print the DS record for the parent zone",
				long: `Make a DNSSEC key of algorithm 13 (ECDSA P-256, SHA-256) as a private key file.

Copy the file to every witness, name it under dns.keys in each node's
configuration, restart them one after the other, and only then give the DS
record to the parent zone. One key signs everything; with --zsk it is a zone
signing key, which needs a key with sep beside it and has no DS record.`,
				example: "  witnessctl dns key new db.example.org --out db.example.org.key",
			},
			{
				use: "ds ZONE FILE", args: cobra.ExactArgs(2), run: a.dsOfFile, short: "The DS record of a key, for the parent zone",
				example: "  witnessctl dns key ds db.example.org db.example.org.key",
			},
		},
	}
}

func (a *app) newKeyFile(c *cobra.Command) action {
	out := c.Flags().String("out", "", "file to write; it must not exist")
	zsk := c.Flags().Bool("zsk", false, "a zone signing key, beside one with sep")
	_ = c.MarkFlagRequired("out")
	return func(_ context.Context, args []string) error {
		key, err := dnsfailover.NewSigningKey(args[0], !*zsk)
		if err != nil {
			return err
		}
		if err := pki.WriteNew(*out, []byte(key.Private), 0o600); err != nil { // never over a key that is in use
			return fmt.Errorf("the key is not written: %w", err)
		}
		return printDS(a, args[0], key)
	}
}

func (a *app) dsOfFile(_ context.Context, args []string) error {
	text, err := os.ReadFile(args[1])
	if err != nil {
		return err
	}
	return printDS(a, args[0], dnsfailover.SigningKey{Private: string(text), SEP: true})
}

func printDS(a *app, zone string, key dnsfailover.SigningKey) error {
	record := ""
	if key.SEP {
		var err error
		if record, err = key.DS(zone); err != nil {
			return fmt.Errorf("this key cannot sign %s: %w", zone, err)
		}
	}
	return a.print(map[string]string{"zone": zone, "ds": record}, func(w io.Writer) {
		if record != "" {
			_, _ = fmt.Fprintln(w, record)
		}
	})
}

// zoneKey gives an order about the keys of the zone that is named.
func (a *app) zoneKey(o api.ZoneKeyOrder) action {
	return func(ctx context.Context, args []string) error {
		o.By = a.by
		return do(ctx, a, post(path("zone-keys", args[0]), o), writeZoneKeys)
	}
}

func (a *app) addZoneKey(c *cobra.Command) action {
	zsk := c.Flags().Bool("zsk", false, "a zone signing key, beside the one that the parent zone names")
	return func(ctx context.Context, args []string) error {
		return a.zoneKey(api.ZoneKeyOrder{ZSK: *zsk})(ctx, args)
	}
}

// afterDS is an order that tells of a change in the parent zone, and for how long resolvers may not know of it.
func (a *app) afterDS(o api.ZoneKeyOrder, usage string) func(*cobra.Command) action {
	return func(c *cobra.Command) action {
		ttl := c.Flags().Duration("ds-ttl", 24*time.Hour, usage)
		return func(ctx context.Context, args []string) error {
			o.DSTime = ttl.String()
			return a.zoneKey(o)(ctx, args)
		}
	}
}

func writeZoneKeys(w io.Writer, body *api.ZoneKeysBody) {
	readOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Zone", "Key", "Signs", "Stage", "Next step"}}
	for _, k := range body.Keys {
		next := map[string]string{
			"incoming": "ready in " + since(k.Rest), "ready": "when the parent zone has its DS record",
			"active": "-", "leaving": "gone in " + since(k.Rest), "ending": "when the parent zone has no DS record",
			"idle": "gone in " + since(k.Rest) + ", unless the zone is declared again",
		}[k.Stage]
		if k.Signs == "records" && k.Stage == "incoming" {
			next = "signs in " + since(k.Rest)
		}
		t.add(k.Zone, k.ID, k.Signs, k.Stage, next)
	}
	t.write(w)
	for _, k := range body.Keys {
		switch {
		case k.DS != "" && k.Stage == "ready":
			fmt.Fprintln(w, "for the parent zone:", k.DS)
		case k.DS != "" && k.Stage == "incoming": // too early, it would make resolvers take the zone for forged
			fmt.Fprintf(w, "for the parent zone in %s, not earlier: %s\n", since(k.Rest), k.DS)
		}
	}
}
