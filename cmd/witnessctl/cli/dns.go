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
		use: "dns", short: "Inspect and manage the DNS zones and records that the witnesses serve",
		example: "  witnessctl dns show db.example.org",
		sub: []command{
			{
				use:     "show [ZONE]",
				args:    cobra.MaximumNArgs(1),
				run:     a.showZone,
				short:   "Print a zone as it is currently served, or list all zones",
				example: "  witnessctl dns show\n  witnessctl dns show db.example.org",
			},
			{
				use:     "import FILE --zone ZONE",
				args:    cobra.ExactArgs(1),
				changes: reasonOptional,
				flags:   a.importRecords,
				short:   "Import static records from a zone file",
				long: `Replaces the static records of a configured zone with the records in a zone file, such
as one from BIND, NSD or Knot. The command shows the changes and asks for confirmation.

The witnesses generate the zone's SOA and NS records, the addresses of its name servers, and
all DNSSEC records. The import skips these records and lists them.

The directives $INCLUDE and $GENERATE are not supported. Expand them with
named-compilezone first. If the file has errors, the command lists them with their line
numbers, and imports nothing.

` + exitHelp,
				example: "  witnessctl dns import /etc/bind/db.example.org --zone db.example.org --dry-run\n" +
					"  witnessctl dns import db.zone --zone db.example.org --yes --reason 'moved from BIND'",
			},
			{
				use:   "export ZONE",
				args:  cobra.ExactArgs(1),
				run:   a.exportRecords,
				short: "Print the static records of a zone as a zone file",
				long: "Prints the configured static records of a zone in RFC 1035 format, which\n" +
					"`witnessctl dns import` accepts. To include generated records, such as the names\n" +
					"of clusters, use `witnessctl dns show`.",
				example: "  witnessctl dns export db.example.org > db.example.org.zone",
			},
			{
				use:     "pool [POOL]",
				args:    cobra.MaximumNArgs(1),
				run:     a.showPools,
				short:   "Show the servers behind each health-checked DNS name (pool)",
				example: "  witnessctl dns pool\n  witnessctl dns pool web",
			},
			{
				use:     "override POOL [TARGET] up|down|primary|prepare|hold|release|clear",
				args:    cobra.RangeArgs(2, 3),
				changes: reasonCheckedLater,
				flags:   a.overridePool,
				short:   "Override which servers a health-checked DNS name (pool) returns",
				long: `A pool is a DNS name that returns the addresses of healthy servers, called its targets.
An override takes precedence over health checks until it expires or is cleared.

  up, down  Treat the target as healthy or as down.
  primary   Return only this target while it is healthy.
  prepare   Lower the pool's TTL before a planned change. Before you make the
            change, wait until responses cached with the old TTL have expired.
  hold      Freeze the pool's DNS responses. Health checks and other overrides have no
            effect until the hold is released or expires.
  release   End a hold.
  clear     Remove overrides.

A pool's min_up setting is its minimum number of healthy targets. If "down" would leave
fewer healthy targets, you must add --force. DNS never returns a target whose host is
confirmed off, even during a hold or another override.

` + exitHelp,
				example: "  witnessctl dns override web server1 down --for 30m --reason 'new disk'\n" +
					"  witnessctl dns override web server1 down --reason 'new disk' --dry-run\n" +
					"  witnessctl dns override web server2 primary --reason 'move to site south'\n" +
					"  witnessctl dns override web prepare --for 10m --reason 'migration tonight'\n" +
					"  witnessctl dns override web hold --for 2h --reason 'network maintenance'\n" +
					"  witnessctl dns override web clear --reason 'back to normal'",
			},
			{
				use:   "trace NAME [TYPE]",
				args:  cobra.RangeArgs(1, 2),
				flags: a.traceName,
				short: "Explain the current DNS response for a name",
				long: `Shows the DNS response that a witness returns now. For each name in the response, it shows
the source (such as a cluster, a pool or a static record) and the reason for the current
value. All witnesses that are up to date return the same response. To compare witnesses,
select another witness with --server.`,
				example: "  witnessctl dns trace primary.pg.db.example.org\n" +
					"  witnessctl dns trace www.example.org AAAA --client 10.1.2.3",
			},
			{
				use:   "test NAME [--resolver ADDRESS,…] [--local]",
				args:  cobra.ExactArgs(1),
				flags: a.testResolvers,
				short: "Test whether DNS resolvers or this machine see a new address after a failover",
				long: `Queries each resolver repeatedly, for a period of twice the name's TTL. The test finds
resolvers that raise the TTL or serve a record after its TTL has expired. Such resolvers
keep clients on the old address after a failover. If the name points to a cluster's
primary, the test also reports resolvers that still return an outdated address when the
test ends.

With --local, the command resolves the name as applications do (with getent), so nscd and
/etc/hosts affect the result. The command also lists connections to a replica or former
primary that stay open for the whole test. Such a connection may belong to a client that
missed a failover, or to an application that reads from a replica on purpose. Run the
command as root to see which process owns each connection.

The command exits with 1 unless all tests pass.`,
				example: "  witnessctl dns test primary.pg.db.example.org --resolver 10.0.0.53,9.9.9.9\n" +
					"  witnessctl dns test primary.pg.db.example.org --local",
			},
			{
				use:   "propagation [NAME]",
				args:  cobra.MaximumNArgs(1),
				run:   a.showPropagation,
				short: "Show when resolvers fetched the new DNS response after a change",
				long: "Lists the resolvers that queried a DNS name within ten minutes after its records changed.\n" +
					"The data comes from each witness in --server.\n\n" +
					"A resolver is marked as late if it took longer than the TTL to fetch the new records.\n" +
					"The output also shows the number of late resolvers in each network. A late resolver may\n" +
					"be caching records for too long, or it may simply have had no client query for the name.\n" +
					"To test a resolver, run `witnessctl dns test`.",
				example: "  witnessctl dns propagation\n  witnessctl dns propagation primary.pg.db.example.org -o json",
			},
			{
				use:   "external",
				run:   showPath(a, "/v1/external-records", writeExternalRecords),
				short: "List the records that the witnesses maintain at external DNS providers",
			},
			a.dnsKeyCommand(),
		},
	}
}

// showZone runs `dns show`. It prints the named zone as a zone file, or lists all zones if there is
// no argument.
func (a *app) showZone(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return sendAndPrint(ctx, a, getCall("/v1/dns", nil), writeZones)
	}
	var raw []byte
	request := apiCall{method: http.MethodGet, path: apiPath("dns", args[0]), isRepeatable: true}
	if err := a.send(ctx, request, &raw); err != nil {
		return err
	}
	return a.print(map[string]string{"zone": args[0], "text": string(raw)}, func(w io.Writer) {
		startDocument(w)
		_, _ = w.Write(raw)
	})
}

func writeZones(w io.Writer, body *adminapi.ZonesBody) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Zone", "TTL", "Name servers"}}
	for _, z := range body.Zones {
		servers := mapSlice(z.NS, func(ns zone.NameServer) string { return ns.Name + " " + ns.Address })
		t.add(z.Name, fmt.Sprintf("%d s", cmp.Or(z.TTL, 5)), strings.Join(servers, ", "))
	}
	t.write(w)
}

// writeExternalRecords prints the DNS records that the witnesses maintain at external providers.
func writeExternalRecords(w io.Writer, body *adminapi.ExternalRecordsBody) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Name", "Record", "Provider", "Cluster or pool", "Addresses", "In sync", "Reason"}}
	for _, f := range body.Records {
		addresses := orDash(strings.Join(f.Values, ", "))
		t.add(f.Name, f.Record+"."+f.Zone, f.Provider, f.Cluster+f.Pool, addresses, yesNo(f.Done), orDash(f.Reason))
	}
	t.write(w)
}

// traceName defines the flags of `dns trace` and returns its action, which explains the current DNS
// response for a name.
func (a *app) traceName(c *cobra.Command) action {
	client := c.Flags().String("client", "", "show the DNS response that a client with the given IP address would get")
	return func(ctx context.Context, args []string) error {
		params := buildQuery("name", args[0], "type", optionalArg(args, 1), "client", *client)
		return sendAndPrint(ctx, a, getCall("/v1/trace", params), writeTrace)
	}
}

// writeTrace prints a DNS response, and the source of each name in it.
func writeTrace(w io.Writer, t *api.DNSTrace) {
	writeReadOnlyNote(w, &t.Meta)
	fmt.Fprintf(w, "%s: %s (from witness %s, as of Raft log entry %d)\n", t.Question, t.Rcode, t.Node, t.DNSIndex)
	for _, rr := range append(t.Answer, t.Authority...) {
		fmt.Fprintln(w, "  "+rr)
	}
	if t.ExtendedError != "" {
		fmt.Fprintln(w, "  notice: "+t.ExtendedError)
	}
	for _, st := range t.Steps {
		fmt.Fprintf(w, "%s: %s\n", st.Name, st.Source)
		if st.Reason != "" {
			writeLinesf(w, "  Raft log entry %d: %s\n", st.Index, st.Reason)
		}
	}
}
