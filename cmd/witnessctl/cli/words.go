package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"quorate/witness"
)

// wordsCommand explains what status and the lists say, without asking anybody.
func wordsCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "explain [WORD]", Short: "What a word such as failover or unprotected means, its causes, and what ends each",
		Long: `explain says what the words of status, watch and cluster list mean:

` + wordsHelp + `

With a word, or with one of the causes that -o json names, it has the causes and what ends
each. Why one cluster is as it is says witnessctl cluster explain.`,
		Example: "  witnessctl explain unprotected\n  witnessctl explain no-path",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.print(witness.HealthCauses, func(w io.Writer) { fmt.Fprintln(w, wordsHelp) })
			}
			var found []witness.HealthCause
			var words []string
			for _, c := range witness.HealthCauses {
				if string(c.Word) == args[0] || c.ID == args[0] {
					found = append(found, c)
				}
				if len(words) == 0 || words[len(words)-1] != string(c.Word) {
					words = append(words, string(c.Word))
				}
			}
			if len(found) == 0 {
				return fmt.Errorf("%q is none of the words %s, and none of their causes", args[0], strings.Join(words, ", "))
			}
			return a.print(found, func(w io.Writer) {
				for _, c := range found {
					fmt.Fprintf(w, "%s (%s): %s\n", c.Word, c.ID, c.What)
					if c.Do != "" {
						fmt.Fprintf(w, "    %s\n", c.Do)
					}
				}
			})
		},
	}
}
