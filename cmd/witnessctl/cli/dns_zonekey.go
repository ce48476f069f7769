package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"quorate/witness/httpapi"
)

// zoneKeyCommands are about keys that the witnesses keep, sealed in their log.
func zoneKeyCommands(a *app) []*cobra.Command {
	var by string
	order := func(c *cobra.Command, zone string, o httpapi.ZoneKeyOrder) error {
		o.By = by
		var body httpapi.ZoneKeysBody
		if err := a.post(c.Context(), path("zone-keys", zone), o, false, &body); err != nil {
			return err
		}
		return a.print(body, func(w io.Writer) { writeZoneKeys(w, &body) })
	}
	list := &cobra.Command{
		Use: "list", Short: "The keys that the witnesses keep, and how far a roll-over is", Args: cobra.NoArgs,
		Example: "  witnessctl dns key list",
		RunE: func(c *cobra.Command, _ []string) error {
			var body httpapi.ZoneKeysBody
			if err := a.get(c.Context(), "/v1/zone-keys", nil, &body); err != nil {
				return err
			}
			return a.print(body, func(w io.Writer) { writeZoneKeys(w, &body) })
		},
	}
	var zsk bool
	add := &cobra.Command{
		Use: "add ZONE", Short: "Sign a zone, or begin to replace its key",
		Long: `add makes a key that no person ever sees: it stands sealed in the log of the witnesses,
which all sign with it. The first key signs the zone at once. A second one begins a
roll-over: both sign. After two hours "list" shows the DS record for the parent zone as
ready; that of the first key when unsigned answers are forgotten everywhere. Give it to
the parent, or let the parent read the CDS record. The witnesses look for it there, and
take the old key away when its DS record is forgotten.

With --zsk it makes a zone signing key: from then on that one signs the records, and the
other only the keys. It is replaced by the same command, which needs nothing of the parent.`,
		Example: "  witnessctl dns key add db.example.org\n  witnessctl dns key add db.example.org --zsk", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return order(c, args[0], httpapi.ZoneKeyOrder{ZSK: zsk}) },
	}
	add.Flags().BoolVar(&zsk, "zsk", false, "a zone signing key, beside the one that the parent zone names")
	var wait time.Duration
	seen := &cobra.Command{
		Use: "ds-seen ZONE", Short: "Say that the parent zone has the DS record of the new key",
		Long: `ds-seen is for parent zones that the witnesses cannot ask by themselves, which they do
every five minutes at first. The old key goes when its DS record is forgotten.`,
		Example: "  witnessctl dns key ds-seen db.example.org --ds-ttl 24h", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return order(c, args[0], httpapi.ZoneKeyOrder{Seen: true, DSTime: wait.String()})
		},
	}
	seen.Flags().DurationVar(&wait, "ds-ttl", 24*time.Hour, "TTL of the old DS record in the parent zone, or the longest TTL of the zone if that is longer")
	commands := append([]*cobra.Command{add, seen}, leaveCommands(order)...)
	for _, c := range commands {
		c.Flags().StringVar(&by, "by", defaultBy(), "who asks, for the record")
	}
	return append(commands, list)
}

// leaveCommands make a signed zone an unsigned one.
func leaveCommands(order func(c *cobra.Command, zone string, o httpapi.ZoneKeyOrder) error) []*cobra.Command {
	remove := &cobra.Command{
		Use: "remove ZONE", Short: "Let a zone leave DNSSEC, without a moment in which resolvers take it for forged",
		Long: `remove asks the parent zone to delete the DS records of a zone, by CDS and CDNSKEY records; if
it does not read those, delete them there yourself. The witnesses look whether they are gone at
every name server of the parent, and sign the zone until nobody can remember them, a day at
least. Until then "keep" takes it back. The keys of a zone that is declared no more go at once.`,
		Example: "  witnessctl dns key remove db.example.org", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return order(c, args[0], httpapi.ZoneKeyOrder{Leave: "begin"})
		},
	}
	keep := &cobra.Command{
		Use: "keep ZONE", Short: "Take back that a zone leaves DNSSEC",
		Example: "  witnessctl dns key keep db.example.org", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return order(c, args[0], httpapi.ZoneKeyOrder{Leave: "back"})
		},
	}
	var wait time.Duration
	gone := &cobra.Command{
		Use: "ds-gone ZONE", Short: "Say that the parent zone has no DS record any more",
		Long: `ds-gone is for parent zones that the witnesses cannot ask by themselves, after "remove". The
zone is signed no more when its DS records are forgotten.`,
		Example: "  witnessctl dns key ds-gone db.example.org --ds-ttl 24h", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return order(c, args[0], httpapi.ZoneKeyOrder{Leave: "ds-gone", DSTime: wait.String()})
		},
	}
	gone.Flags().DurationVar(&wait, "ds-ttl", 24*time.Hour, "TTL that the DS record had in the parent zone")
	return []*cobra.Command{remove, keep, gone}
}

func writeZoneKeys(w io.Writer, body *httpapi.ZoneKeysBody) {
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
