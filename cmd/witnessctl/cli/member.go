package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"quorate/witness"
	"quorate/witness/httpapi"
)

const memberExample = "  witnessctl member list\n  witnessctl member replace w3 w4 10.0.3.12:7400 --reason 'its disk died'"

func memberCommand(a *app) *cobra.Command {
	list := &cobra.Command{
		Use: "list", Short: "The witnesses, and who could become one", Example: "  witnessctl member list", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			var body httpapi.MembersBody
			if err := a.get(c.Context(), "/v1/members", nil, &body); err != nil {
				return err
			}
			return a.printMembers(&body)
		},
	}
	move := &cobra.Command{
		Use: "move-leader [NAME]", Short: "Let another witness lead, before maintenance of the leader",
		Example: "  witnessctl member move-leader w2", Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			order := map[string]string{}
			if len(args) == 1 {
				order["to"] = args[0]
			}
			var body httpapi.MembersBody
			if err := a.post(c.Context(), "/v1/leader", order, false, &body); err != nil {
				return err
			}
			return a.printMembers(&body)
		},
	}
	return group("member", "Which witnesses there are", memberExample, list, inviteCommand(a), memberCheckCommand(a), memberAddCommand(a), memberReplaceCommand(a), memberUpdateCommand(a),
		memberRemoveCommand(a), memberVoteCommand(a, true), memberVoteCommand(a, false), move)
}

// memberFlags are the flags of every change of membership.
func memberFlags(c *cobra.Command, o *httpapi.MemberOrder) {
	c.Flags().StringVar(&o.By, "by", defaultBy(), "who asks, for the record")
	c.Flags().StringVar(&o.Reason, "reason", "", "why, for the record")
	c.Flags().StringSliceVar(&o.Override, "override", nil, "ids of the rules to override; those that protect the quorum cannot be")
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "say what would be done, and what may fail after it; change nothing")
}

func memberAddCommand(a *app) *cobra.Command {
	var in httpapi.NewMember
	c := &cobra.Command{
		Use: "add NAME PEER-ADDRESS", Short: "Take in a witness that was started to join",
		Long: `add takes in a witness that was started with join: true. It gets a vote as soon as
it has the log; until then the command may be repeated. A witness whose disk was
lost needs a name that was never used: its old vote must not be cast twice.
While a voter is down it gets no vote that the others would depend on.`,
		Example: "  witnessctl member add w4 10.0.3.11:7400\n  witnessctl member add w4 10.0.3.11:7400 --dry-run", Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			in.Name, in.Peer = args[0], args[1]
			return a.changeMember(c.Context(), http.MethodPost, "/v1/members", in, in.DryRun)
		},
	}
	memberFlags(c, &in.MemberOrder)
	return c
}

func memberRemoveCommand(a *app) *cobra.Command {
	var o httpapi.MemberOrder
	c := &cobra.Command{
		Use: "remove NAME", Short: "Take a witness out for good",
		Long: `remove takes a witness out. If it leads, it hands the leadership over first. Its
name is never taken in again. It is refused if no majority would be left alive, and,
unless member.spare is overridden, if no witness might fail after it.`,
		Example: "  witnessctl member remove w3 --reason 'moved to another site'", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			q := url.Values{"by": {o.By}, "reason": {o.Reason}}
			if len(o.Override) > 0 {
				q.Set("override", strings.Join(o.Override, ","))
			}
			if o.DryRun {
				q.Set("dry_run", "true")
			}
			var body httpapi.MembersBody
			if err := a.send(c.Context(), call{method: http.MethodDelete, path: path("members", args[0]), query: q, wait: memberWait, again: o.DryRun}, &body); err != nil {
				return err
			}
			return a.printVerdict(&body, o.DryRun)
		},
	}
	memberFlags(c, &o)
	return c
}

// memberWait is how long one request may take in which a witness copies the log.
const memberWait = 40 * time.Second

func memberReplaceCommand(a *app) *cobra.Command {
	var in httpapi.NewMember
	var limit time.Duration
	c := &cobra.Command{
		Use: "replace OLD NEW PEER-ADDRESS", Short: "Take a new witness in, and then the old one out",
		Long: `replace takes in a witness that was started with join: true, waits until it has the
log, gives it a vote, and removes the old one, first if that is dead. Interrupted, it
may be repeated, and goes on where it stopped. The new one needs a name that was never
used; it may have the address of the old one, which is then removed first.`,
		Example: "  witnessctl member replace w3 w4 10.0.3.12:7400 --reason 'its disk died'", Args: cobra.ExactArgs(3),
		RunE: func(c *cobra.Command, args []string) error {
			in.Name, in.Peer = args[1], args[2]
			for giveUp := time.Now().Add(limit); ; {
				err := a.changeMember(c.Context(), http.MethodPost, path("members", args[0], "replace"), in, in.DryRun)
				var api *httpapi.Error
				if !errors.As(err, &api) || api.Code != witness.CodeNoQuorum || time.Now().After(giveUp) {
					return err
				}
				fmt.Fprintln(a.err, "not done yet:", api)
				select {
				case <-time.After(2 * time.Second):
				case <-c.Context().Done():
					return err
				}
			}
		},
	}
	memberFlags(c, &in.MemberOrder)
	c.Flags().DurationVar(&limit, "timeout", 5*time.Minute, "how long to go on trying while the new witness copies the log")
	return c
}

func memberUpdateCommand(a *app) *cobra.Command {
	var in httpapi.AddressOrder
	c := &cobra.Command{
		Use: "update NAME PEER-ADDRESS", Short: "Say where a witness is now, when its address has changed",
		Long: `update makes the others look for a witness at another address. It keeps its log and
its vote. It has to answer at the new address; otherwise nothing is changed.
A witness whose own configuration has the new address needs no command.`,
		Example: "  witnessctl member update w3 10.0.3.12:7400 --reason 'new uplink'", Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			in.Peer = args[1]
			return a.changeMember(c.Context(), http.MethodPost, path("members", args[0], "address"), in, in.DryRun)
		},
	}
	memberFlags(c, &in.MemberOrder)
	return c
}

func memberVoteCommand(a *app, vote bool) *cobra.Command {
	in := httpapi.VoteOrder{Vote: vote}
	c := &cobra.Command{
		Use: "promote NAME", Short: "Give a vote to a witness that has none", Args: cobra.ExactArgs(1),
		Example: "  witnessctl member promote w4",
		RunE: func(c *cobra.Command, args []string) error {
			return a.changeMember(c.Context(), http.MethodPost, path("members", args[0], "vote"), in, in.DryRun)
		},
	}
	if !vote {
		c.Use, c.Short, c.Example = "demote NAME", "Take the vote of a witness, which keeps its copy of the log", "  witnessctl member demote w4 --reason 'its line is bad'"
	}
	memberFlags(c, &in.MemberOrder)
	return c
}

func (a *app) changeMember(ctx context.Context, method, path string, in any, dry bool) error {
	raw, err := json.Marshal(in)
	if err != nil {
		return err
	}
	var body httpapi.MembersBody
	if err := a.send(ctx, call{method: method, path: path, body: raw, kind: "application/json", wait: memberWait, again: true}, &body); err != nil {
		return err
	}
	return a.printVerdict(&body, dry)
}

// printVerdict shows the witnesses after a change, or what a change would do.
func (a *app) printVerdict(body *httpapi.MembersBody, dry bool) error {
	v := body.Verdict
	if !dry || v == nil {
		if v != nil && a.format == formatTable {
			for _, w := range v.Warnings {
				fmt.Fprintln(a.err, "warning:", w)
			}
		}
		return a.printMembers(body)
	}
	err := a.print(body, func(w io.Writer) {
		for i, step := range v.Steps {
			fmt.Fprintf(w, "%d. %s\n", i+1, step)
		}
		t := &table{head: []string{"", "Voters", "Alive", "Majority", "May fail"}}
		for _, row := range []struct {
			name string
			s    witness.Strength
		}{{"before", v.Before}, {"after", v.After}} {
			t.add(row.name, fmt.Sprint(row.s.Voters), fmt.Sprint(row.s.Alive), fmt.Sprint(row.s.Majority), fmt.Sprint(max(row.s.Spare, 0)))
		}
		t.write(w)
		for _, warning := range v.Warnings {
			fmt.Fprintln(w, "warning:", warning)
		}
	})
	if err != nil || v.Rule == "" {
		return err
	}
	text := "it would be refused by rule " + v.Rule + ": " + v.Why
	if v.Overridable {
		text += "; --override " + v.Rule + " does it all the same"
	}
	return &exitError{ExitRefused, errors.New(text)}
}

func (a *app) printMembers(body *httpapi.MembersBody) error {
	return a.print(body, func(w io.Writer) {
		readOnlyNote(w, &body.Meta)
		t := &table{head: []string{"Witness", "Leads", "Alive", "Vote", "Peer", "API"}}
		for _, m := range body.Members {
			t.add(m.Name, yesNo(m.Name == body.Leader), aliveWord(&m), yesNo(m.Voter), dash(m.Peer), dash(m.API))
		}
		t.write(w)
		writeEntrants(w, body.Entrants)
	})
}
