package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/doctor"
	"github.com/quorate/quorate/witness/health"
)

func (a *app) statusCommand() command {
	return command{
		use: "status", flags: a.status, short: "How protected everything is now, the witnesses, and what needs attention",
		long: `status begins with the worst of the witnesses and the clusters, in one word:

` + wordsHelp + `

It then lists what needs an operator, the witnesses, and three failure scenarios for each of
the ten least protected clusters: host failure, host and BMC failure, and site failure.

With --exit-code, the exit code is 0 for protected, partial and unfenced, 10 for unprotected,
11 for switchover, 12 for suspect, 13 for failover and 14 for down. --strict does the same,
but exits with 15 for partial and unfenced. Without these flags, any answer is a success.`,
		example: "  witnessctl status\n  witnessctl status -o json\n  witnessctl status --exit-code",
	}
}

func (a *app) status(c *cobra.Command) action {
	var byWord, strict bool
	c.Flags().BoolVar(&strict, "strict", false, "like --exit-code, but exit with 15 if a cluster is partial or unfenced")
	c.Flags().BoolVar(&byWord, "exit-code", false, "let the exit code say the word")
	return func(ctx context.Context, _ []string) error {
		var s adminapi.StatusBody
		if err := a.get(ctx, "/v1/status", nil, &s); err != nil {
			return err
		}
		a.learn(s.Members)
		if err := a.print(s, func(w io.Writer) { writeStatus(w, &s) }); err != nil {
			return err
		}
		switch word := s.Health.Word; {
		case strict && word.OK() && word != health.Protected:
			return &exitError{code: exitNotProtected}
		case strict || byWord:
			return exitByWord(word)
		}
		return nil
	}
}

// exitByWord ends the program with the code of a word; one of a later version, which
// this one does not know, is no good news.
func exitByWord(word health.Word) error {
	code, known := wordCodes[word]
	switch {
	case !known:
		return fmt.Errorf("this version does not know the word %q: upgrade witnessctl", word)
	case code == ExitOK:
		return nil
	}
	return &exitError{code: code}
}

// wordsHelp says what the words of a health mean.
const wordsHelp = `  protected     failover is automatic, on verified evidence, if a host, its BMC or its site fails
  partial       it survives a host failure; another scenario is manual, unknown or unverified
  unfenced      it runs and fails over by its lease alone, as declared (fencing: none)
  unprotected   it runs, and the next failure needs a person
  switchover    it moves to another member in good order
  suspect       there is a sign that it is lost, and nothing is decided yet
  failover      it is lost, and the witnesses replace it
  down          it is lost, and needs a person`

// writeHealth is one health on a line, and what ends it on the next.
func writeHealth(w io.Writer, h *health.Health) {
	subject := ""
	if h.Cluster != "" {
		subject = h.Cluster + ": "
	}
	fmt.Fprintf(w, "%s: %s%s\n", h.Word, subject, h.Why)
	doctor.WriteSteps(w, h.Do)
}

func writeStatus(w io.Writer, s *adminapi.StatusBody) {
	writeNeeds(w, s)
	t := &table{head: []string{"Witness", "Role", "Alive", "Vote", "Peer", "API"}}
	for _, m := range s.Members {
		role := "follower"
		switch {
		case m.Name == s.Leader:
			role = "leader"
		case m.Name == s.Node:
			role = s.Role
		}
		t.add(m.Name, role, aliveWord(&m), yesNo(m.Voter), dash(m.Peer), dash(m.API))
	}
	t.write(w)
	if len(s.Room) > 0 {
		u := slices.MaxFunc(s.Room, func(x, y connlimit.Use) int { return cmp.Compare(x.Ratio(), y.Ratio()) })
		fmt.Fprintf(w, "fullest at %s: %s at the %s port, %.0f %%\n", s.Node, u.What, u.Port, 100*u.Ratio())
	}
	if s.Machine != "" {
		fmt.Fprintf(w, "machine of %s: %s\n", s.Node, s.Machine)
	}
	writeScenarios(w, s.Forecasts)
	if running := s.Words[string(health.Protected)] + s.Words[string(health.Partial)] + s.Words[string(health.Unfenced)] +
		s.Words[string(health.Unprotected)]; running > len(s.Forecasts) {
		fmt.Fprintf(w, "and %d more: `witnessctl cluster list` shows the scenarios of all clusters\n", running-len(s.Forecasts))
	}
	fmt.Fprintf(w, "clusters: %s\n", wordCounts(s.Words))
	fmt.Fprintf(w, "answered by %s: index %d, term %d, configuration %d, state %s\n", s.Node, s.Index, s.Term, s.Config, s.Digest)
}

// wordCounts says how many clusters have which word.
func wordCounts(of map[string]int) string {
	var counts []string
	for word, n := range of {
		counts = append(counts, fmt.Sprintf("%d %s", n, word))
	}
	return cmp.Or(strings.Join(sorted(counts), ", "), "none")
}

// aliveWord says whether a witness does its part, or what keeps it from that.
func aliveWord(m *adminapi.NodeMember) string {
	if m.Impaired != nil {
		return m.Impaired.Cause
	}
	return yesNo(m.Alive)
}

// writeNeeds begins with what needs a person, and how that ends.
func writeNeeds(w io.Writer, s *adminapi.StatusBody) {
	writeHealth(w, &s.Health)
	if s.ReadOnly {
		fmt.Fprintf(w, "READ-ONLY: %s has had no contact to a quorum for %s; what follows may be out of date\n", s.Node, since(s.Age))
	}
	for i := range s.Attention {
		if at := &s.Attention[i]; !headline(&s.Health, at) {
			writeAttention(w, at)
		}
	}
	for _, p := range s.Pending {
		fmt.Fprintf(w, "… %s of %s is under way (action %s)\n", p.Kind, p.Host, p.ID)
	}
}

// headline says whether the headline has told of something already.
func headline(h *health.Health, at *api.Condition) bool {
	if at.Kind == alert.Partial {
		return at.Cluster == h.Cluster && h.Word == health.Partial
	}
	return at.Grave && at.Cluster == h.Cluster && at.Witness == "" && strings.HasPrefix(at.Text, string(h.Word)+": ")
}

// writeAttention prints what needs a person: "!" if it is grave, "?" if it can wait.
func writeAttention(w io.Writer, at *api.Condition) {
	mark := "?"
	if at.Grave {
		mark = "!"
	}
	ofCheck := at.Kind == alert.CheckFailing || at.Kind == alert.TLSExpiring
	fmt.Fprintf(w, "%s %s: %s\n", mark, cmp.Or(at.Cluster, at.Host, at.Witness, at.DNS, at.Site, textutil.Either(ofCheck, "checks", "witnesses")), at.Text)
	if !at.Since.IsZero() && at.Severity != alert.Info {
		fmt.Fprintf(w, "    (%s since %s; %s)\n", at.Severity, when(at.Since), textutil.Either(at.Held == "", at.Next, "nobody is told: "+at.Held))
	}
	doctor.WriteSteps(w, at.Do)
}

// wordsCommand explains what status and the lists say, without asking anybody.
func (a *app) wordsCommand() command {
	return command{
		use: "explain [WORD]", args: cobra.MaximumNArgs(1), run: a.explainWord, short: "What a word such as failover or unprotected means, its causes, and what ends each",
		long: `explain says what the words of status, watch and cluster list mean:

` + wordsHelp + `

With a word, or with one of the causes that -o json names, it has the causes and what ends
each. With a kind of condition it has its runbook. Why one cluster is as it is says
witnessctl cluster explain.`,
		example: "  witnessctl explain unprotected\n  witnessctl explain no-path\n  witnessctl explain site-lost",
	}
}

func (a *app) explainWord(_ context.Context, args []string) error {
	if len(args) == 0 {
		return a.print(health.HealthCauses, func(w io.Writer) { fmt.Fprintln(w, wordsHelp) })
	}
	var found []health.HealthCause
	var known []string
	for _, c := range health.HealthCauses {
		if string(c.Word) == args[0] || c.ID == args[0] {
			found = append(found, c)
		}
		known = append(known, string(c.Word))
	}
	kind := alert.KindOf(args[0])
	switch {
	case len(found) == 0 && kind.Means == "":
		return fmt.Errorf("%q is none of the words %s, none of their causes, and none of `witnessctl alert kinds`", args[0], strings.Join(slices.Compact(known), ", "))
	case len(found) == 0:
		return a.print(kind, func(w io.Writer) { fmt.Fprint(w, kind.Runbook()) })
	}
	return a.print(found, func(w io.Writer) {
		for _, c := range found {
			fmt.Fprintf(w, "%s (%s): %s\n", c.Word, c.ID, c.What)
			if c.Do != "" {
				fmt.Fprintf(w, "    %s\n", c.Do)
			}
		}
		if kind.Means != "" {
			fmt.Fprint(w, "\n", kind.Runbook())
		}
	})
}
