package cli

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"quorate/witness/httpapi"
)

func dnsForeignCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "foreign", Short: "Names that the witnesses write into zones of other name servers", Args: cobra.NoArgs,
		Example: "  witnessctl dns foreign",
		RunE: func(c *cobra.Command, _ []string) error {
			var body httpapi.ForeignBody
			if err := a.get(c.Context(), "/v1/foreign", nil, &body); err != nil {
				return err
			}
			return a.print(body, func(w io.Writer) {
				readOnlyNote(w, &body.Meta)
				t := &table{head: []string{"Name", "Record", "Provider", "Follows", "Addresses", "Written", "Why not"}}
				for _, f := range body.Names {
					t.add(f.Name, f.Record+"."+f.Zone, f.Provider, f.Cluster+f.Pool, dash(strings.Join(f.Values, ", ")), yesNo(f.Done), dash(f.Reason))
				}
				t.write(w)
			})
		},
	}
}
