package cli

import (
	"fmt"
	"io"
	"net/url"

	"github.com/spf13/cobra"

	"quorate/witness/httpapi"
)

func dnsTraceCommand(a *app) *cobra.Command {
	var client string
	c := &cobra.Command{
		Use: "trace NAME [TYPE]", Short: "Why a name is answered as it is, and from which log entry",
		Long: `trace shows the answer that a witness gives now, where each name on the way to it comes
from, and the decision behind it. Equal views are equal answers: name another witness
with --server to compare.`,
		Example: "  witnessctl dns trace primary.pg.db.example.org\n  witnessctl dns trace www.example.org AAAA --client 10.1.2.3",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(c *cobra.Command, args []string) error {
			q := url.Values{"name": {args[0]}}
			if len(args) > 1 {
				q.Set("type", args[1])
			}
			if client != "" {
				q.Set("client", client)
			}
			var t httpapi.Trace
			if err := a.get(c.Context(), "/v1/trace", q, &t); err != nil {
				return err
			}
			return a.print(t, func(w io.Writer) { writeTrace(w, &t) })
		},
	}
	c.Flags().StringVar(&client, "client", "", "address for which to ask, where answers differ by client")
	return c
}

func writeTrace(w io.Writer, t *httpapi.Trace) {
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
