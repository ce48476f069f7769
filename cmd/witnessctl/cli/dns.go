package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/zone"
)

func (a *app) dnsCommand() command {
	return command{
		use: "dns", short: "The zones that the witnesses serve",
		example: "  witnessctl dns show db.example.org",
		sub: []command{
			{
				use: "show [ZONE]", args: cobra.MaximumNArgs(1), run: a.showZone, short: "A zone as it is served, as RFC 1035 text; without a name, the list of zones",
				example: "  witnessctl dns show\n  witnessctl dns show db.example.org",
			},
			{
				use: "import FILE --zone ZONE", args: cobra.ExactArgs(1), changes: recorded, flags: a.importRecords, short: "Take the records of a zone file into the configuration",
				long: `import replaces the static records of a declared zone by those of a zone file, such as
one of BIND, NSD or Knot. It shows what changes, and asks before it applies it.

What the witnesses make themselves is left out, and named: SOA and NS records of the
zone, the addresses of its name servers, and everything about DNSSEC. $INCLUDE and
$GENERATE are refused: named-compilezone writes such a file out in full. All faults are
reported at once, with file and line, and then nothing changes.

` + exitHelp,
				example: "  witnessctl dns import /etc/bind/db.example.org --zone db.example.org --dry-run\n  witnessctl dns import db.zone --zone db.example.org --yes --reason 'moved from BIND'",
			},
			{
				use: "export ZONE", args: cobra.ExactArgs(1), run: a.exportRecords, short: "The static records of a zone as RFC 1035 text, as import takes them",
				long: `export prints the static records that the configuration declares for a zone. What the
witnesses make themselves, such as the names of clusters, is in "dns show".`,
				example: "  witnessctl dns export db.example.org > db.example.org.zone",
			},
			{
				use: "pool [POOL]", args: cobra.MaximumNArgs(1), run: a.showPools, short: "Pools of targets: who is healthy, what is answered, and why",
				example: "  witnessctl dns pool\n  witnessctl dns pool web",
			},
			{
				use: "override POOL [TARGET] up|down|primary|prepare|hold|release|clear", args: cobra.RangeArgs(2, 3), changes: asksReason, flags: a.overridePool, short: "Say what a target of a pool is, whatever the checks find",
				long: `An override counts more than any check, until its time is over or it is taken back with clear.
primary answers one target alone, as long as it is healthy. prepare, for a whole pool,
lowers the TTL ahead of a change: give it the old TTL as time, then make the change.
hold, for a whole pool, keeps the answers as they are: neither checks nor other orders
change them before release or the end of its time, only the proof that a host is off.
A target cannot be forced down if fewer than min_up healthy ones would be left, unless
--anyway says so; one whose host is proven off is never answered.

` + exitHelp,
				example: "  witnessctl dns override web a down --for 30m --reason 'new disk'\n  witnessctl dns override web a down --reason 'new disk' --dry-run\n  witnessctl dns override web b primary --reason 'move to the south'\n  witnessctl dns override web prepare --for 10m --reason 'moving tonight'\n  witnessctl dns override web hold --for 2h --reason 'the network is rebuilt'\n  witnessctl dns override web clear --reason 'back to normal'",
			},
			{
				use: "trace NAME [TYPE]", args: cobra.RangeArgs(1, 2), flags: a.trace, short: "Why a name is answered as it is, and from which log entry",
				long: `trace shows the answer that a witness gives now, where each name on the way to it comes
from, and the decision behind it. Equal views are equal answers: name another witness
with --server to compare.`,
				example: "  witnessctl dns trace primary.pg.db.example.org\n  witnessctl dns trace www.example.org AAAA --client 10.1.2.3",
			},
			{
				use: "test NAME [--resolver ADDRESS,…] [--here]", args: cobra.ExactArgs(1), flags: a.testResolvers, short: "Who has not followed a name, or would not: resolvers, and the programs of this machine",
				long: `test asks each resolver for a name again and again, for twice the TTL that the witnesses
give, and compares: a resolver that raises the TTL, or goes on answering when it is over,
keeps clients at the old address after a failover. For the name of a primary it also says
who still gives another address at the end.

--here looks the name up as programs do (getent: nscd and /etc/hosts count), and lists the
connections of this machine to any other member that lasted through the test (ss; as root
with their programs). On the former primary these are all clients that have stayed; on a
client or a proxy, its own. Who reads from a replica on purpose is listed too.

It ends with 1 unless all have followed.`,
				example: "  witnessctl dns test primary.pg.db.example.org --resolver 10.0.0.53,9.9.9.9\n  witnessctl dns test primary.pg.db.example.org --here",
			},
			{
				use: "propagation [NAME]", args: cobra.MaximumNArgs(1), run: a.propagation, short: "Which resolvers fetched a new answer after a change, and when",
				long: `propagation asks every witness of --server who came for the new answer within ten minutes
of a change. A resolver that honours the TTL asks again before it is over, if its clients
ask at all: one marked late had none, or keeps answers longer. "dns test" tells which.
Late ones are counted by network, too.`,
				example: "  witnessctl dns propagation\n  witnessctl dns propagation primary.pg.db.example.org -o json",
			},
			{use: "external", run: show(a, "/v1/external-records", writeExternal), short: "External records: names that the witnesses write into zones of other name servers"},
			a.dnsKeyCommand(),
		},
	}
}

func (a *app) showZone(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return do(ctx, a, get("/v1/dns", nil), writeZones)
	}
	var raw []byte
	if err := a.send(ctx, call{method: http.MethodGet, path: path("dns", args[0]), again: true}, &raw); err != nil {
		return err
	}
	return a.print(map[string]string{"zone": args[0], "text": string(raw)}, func(w io.Writer) { _, _ = w.Write(raw) })
}

func writeZones(w io.Writer, body *adminapi.ZonesBody) {
	readOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Zone", "TTL", "Name servers"}}
	for _, z := range body.Zones {
		servers := each(z.NS, func(ns zone.NameServer) string { return ns.Name + " " + ns.Address })
		t.add(z.Name, fmt.Sprintf("%d s", cmp.Or(z.TTL, 5)), strings.Join(servers, ", "))
	}
	t.write(w)
}

func writeExternal(w io.Writer, body *adminapi.ExternalRecordsBody) {
	readOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Name", "Record", "Provider", "Follows", "Addresses", "Written", "Why not"}}
	for _, f := range body.Names {
		t.add(f.Name, f.Record+"."+f.Zone, f.Provider, f.Cluster+f.Pool, dash(strings.Join(f.Values, ", ")), yesNo(f.Done), dash(f.Reason))
	}
	t.write(w)
}

func (a *app) trace(c *cobra.Command) action {
	client := c.Flags().String("client", "", "address for which to ask, where answers differ by client")
	return func(ctx context.Context, args []string) error {
		return do(ctx, a, get("/v1/trace", query("name", args[0], "type", optional(args, 1), "client", *client)), writeTrace)
	}
}

func writeTrace(w io.Writer, t *api.Trace) {
	readOnlyNote(w, &t.Meta)
	fmt.Fprintf(w, "%s: %s, by %s from the view of log entry %d\n", t.Question, t.Rcode, t.Node, t.View)
	for _, rr := range append(t.Answer, t.Authority...) {
		fmt.Fprintln(w, "  "+rr)
	}
	if t.Notice != "" {
		fmt.Fprintln(w, "  notice: "+t.Notice)
	}
	for _, st := range t.Steps {
		fmt.Fprintf(w, "%s: %s\n", st.Name, st.How)
		if st.Why != "" {
			fmt.Fprintf(w, "  entry %d: %s\n", st.Entry, st.Why)
		}
	}
}
