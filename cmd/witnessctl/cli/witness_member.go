package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/member"
)

func (a *app) memberCommand() command {
	return command{
		use: "member", short: "Which witnesses there are",
		example: "  witnessctl member list\n  witnessctl member replace w3 w4 10.0.3.12:7400 --reason 'its disk died'",
		sub: []command{
			{use: "list", run: show(a, "/v1/members", writeMembers), short: "The witnesses, and who could become one"},
			{
				use: "invite [NAME]...", args: cobra.MaximumNArgs(4), changes: recorded, flags: a.invite, short: "Let one new witness in, once",
				long: `invite prints a token with which one new witness can join, once, within --ttl. It
names the authority of this cluster, so that the new witness knows whom it talks
to. Whoever has the token can become a witness: hand it over like a password.

Several names get a token each; with -o json, one object after the other.`,
				example: "  witnessctl member invite w2 w3\n  witnessctl member invite w2 --address 10.0.2.11 --ttl 10m",
			},
			{
				use: "check", run: a.checkMembers, short: "What a single failure would take from the witnesses",
				long: `check looks at what is declared of the witnesses (site, uplink, hypervisor, feed,
depends_on) and at the round trips that they measure. Marked with "!!" is what would
leave no majority. Exit code 2 if there is such a risk.`,
			},
			{
				use: "add NAME PEER-ADDRESS", args: cobra.ExactArgs(2), changes: recorded, flags: a.memberChange(addMember), short: "Take in a witness that was started to join",
				long: `add takes in a witness that was started with join: true. It gets a vote as soon as
it has the log; until then the command may be repeated. A witness whose disk was
lost needs a name that was never used: its old vote must not be cast twice.
While a voter is down it gets no vote that the others would depend on.`,
				example: "  witnessctl member add w4 10.0.3.11:7400\n  witnessctl member add w4 10.0.3.11:7400 --dry-run",
			},
			{
				use: "replace OLD NEW PEER-ADDRESS", args: cobra.ExactArgs(3), changes: recorded, flags: a.replaceMember, short: "Take a new witness in, and then the old one out",
				long: `replace takes in a witness that was started with join: true, waits until it has the
log, gives it a vote, and removes the old one, first if that is dead. Interrupted, it
may be repeated, and goes on where it stopped. The new one needs a name that was never
used; it may have the address of the old one, which is then removed first.`,
				example: "  witnessctl member replace w3 w4 10.0.3.12:7400 --reason 'its disk died'",
			},
			{
				use: "update NAME PEER-ADDRESS", args: cobra.ExactArgs(2), changes: recorded, flags: a.memberChange(updateMember), short: "Say where a witness is now, when its address has changed",
				long: `update makes the others look for a witness at another address. It keeps its log and
its vote. It has to answer at the new address; otherwise nothing is changed.
A witness whose own configuration has the new address needs no command.`,
				example: "  witnessctl member update w3 10.0.3.12:7400 --reason 'new uplink'",
			},
			{
				use: "remove NAME", args: cobra.ExactArgs(1), changes: recorded, flags: a.memberChange(removeMember), short: "Take a witness out for good",
				long: `remove takes a witness out. If it leads, it hands the leadership over first. Its
name is never taken in again. It is refused if no majority would be left alive, and,
unless member.spare is overridden, if no witness might fail after it.`,
				example: "  witnessctl member remove w3 --reason 'moved to another site'",
			},
			{
				use: "promote NAME", args: cobra.ExactArgs(1), changes: recorded, flags: a.memberChange(setVote(true)), short: "Give a vote to a witness that has none",
				example: "  witnessctl member promote w4",
			},
			{
				use: "demote NAME", args: cobra.ExactArgs(1), changes: recorded, flags: a.memberChange(setVote(false)), short: "Take the vote of a witness, which keeps its copy of the log",
				example: "  witnessctl member demote w4 --reason 'its line is bad'",
			},
			{
				use: "move-leader [NAME]", args: cobra.MaximumNArgs(1), changes: recorded, run: a.moveLeader, short: "Let another witness lead, before maintenance of the leader",
				example: "  witnessctl member move-leader w2",
			},
		},
	}
}

// memberWait is how long one request may take in which a witness copies the log.
const memberWait = 40 * time.Second

// memberChange has what all changes of membership share; order makes the call of one.
func (a *app) memberChange(order func(o api.MemberOrder, args []string) call) func(*cobra.Command) action {
	return func(c *cobra.Command) action {
		var o api.MemberOrder
		c.Flags().StringSliceVar(&o.Override, "override", nil, "ids of the rules to override; those that protect the quorum cannot be")
		c.Flags().BoolVar(&o.DryRun, "dry-run", false, "say what would be done, and what may fail after it; change nothing")
		return func(ctx context.Context, args []string) error {
			o.By, o.Reason = a.by, a.reason
			change := order(o, args)
			change.wait = memberWait
			var body adminapi.MembersBody
			if err := a.send(ctx, change, &body); err != nil {
				return err
			}
			return a.printVerdict(&body, o.DryRun)
		}
	}
}

func addMember(o api.MemberOrder, args []string) call {
	return post("/v1/members", api.NewMember{Name: args[0], Peer: args[1], MemberOrder: o}).repeatable()
}

func updateMember(o api.MemberOrder, args []string) call {
	return post(path("members", args[0], "address"), api.AddressOrder{Peer: args[1], MemberOrder: o}).repeatable()
}

func removeMember(o api.MemberOrder, args []string) call {
	q := query("by", o.By, "reason", o.Reason, "override", strings.Join(o.Override, ","))
	if o.DryRun {
		q.Set("dry_run", "true")
	}
	return call{method: http.MethodDelete, path: path("members", args[0]), query: q, again: o.DryRun}
}

func setVote(vote bool) func(api.MemberOrder, []string) call {
	return func(o api.MemberOrder, args []string) call {
		return post(path("members", args[0], "vote"), api.VoteOrder{Vote: vote, MemberOrder: o}).repeatable()
	}
}

func (a *app) replaceMember(c *cobra.Command) action {
	limit := c.Flags().Duration("timeout", 5*time.Minute, "how long to go on trying while the new witness copies the log")
	replace := a.memberChange(func(o api.MemberOrder, args []string) call {
		return post(path("members", args[0], "replace"), api.NewMember{Name: args[1], Peer: args[2], MemberOrder: o}).repeatable()
	})(c)
	return func(ctx context.Context, args []string) error {
		for giveUp := time.Now().Add(*limit); ; {
			err := replace(ctx, args)
			if codeOf(err) != api.CodeNoQuorum || time.Now().After(giveUp) {
				return err
			}
			fmt.Fprintln(a.err, "not done yet:", err)
			if !retry.Sleep(ctx, 2*time.Second) {
				return err
			}
		}
	}
}

func (a *app) moveLeader(ctx context.Context, args []string) error {
	return do(ctx, a, post("/v1/leader", map[string]string{"to": optional(args, 0)}), writeMembers)
}

// printVerdict shows the witnesses after a change, or what a change would do.
func (a *app) printVerdict(body *adminapi.MembersBody, dry bool) error {
	v := body.Verdict
	if !dry || v == nil {
		if v != nil && a.format == formatTable {
			for _, w := range v.Warnings {
				fmt.Fprintln(a.err, "warning:", w)
			}
		}
		return a.print(body, func(w io.Writer) { writeMembers(w, body) })
	}
	err := a.print(body, func(w io.Writer) {
		for i, step := range v.Steps {
			fmt.Fprintf(w, "%d. %s\n", i+1, step)
		}
		t := &table{head: []string{"", "Voters", "Alive", "Majority", "May fail"}}
		for _, row := range []struct {
			name string
			s    member.QuorumStatus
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

func writeMembers(w io.Writer, body *adminapi.MembersBody) {
	readOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Witness", "Leads", "Alive", "Vote", "Peer", "API"}}
	for _, m := range body.Members {
		t.add(m.Name, yesNo(m.Name == body.Leader), aliveWord(&m), yesNo(m.Voter), dash(m.Peer), dash(m.API))
	}
	t.write(w)
	writeEntrants(w, body.Entrants)
}

func (a *app) invite(c *cobra.Command) action {
	var ttl time.Duration
	var address string
	c.Flags().DurationVar(&ttl, "ttl", time.Hour, "how long the token is good for")
	c.Flags().StringVar(&address, "address", "", "where the new witness will be, to learn now if a member has that address")
	return func(ctx context.Context, names []string) error {
		if len(names) > 1 && address != "" {
			return errors.New("--address is that of one witness: invite each by itself")
		} else if len(names) == 0 {
			names = []string{""}
		}
		for i, name := range names {
			order := api.InviteOrder{Name: name, TTL: ttl.Seconds(), By: a.by, Address: address}
			err := do(ctx, a, post("/v1/invites", order), func(w io.Writer, body *api.InviteAnswer) {
				if i == 0 {
					fmt.Fprintf(w, "Within %s, paste the token into the page of a new appliance; or on another machine:\n", since(body.TTL))
				}
				fmt.Fprintf(w, "\n  witnessctl join %s --name %s --address %s\n", body.Token, cmp.Or(name, "NAME"), cmp.Or(address, "ADDRESS"))
			})
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// writeEntrants lists who could become a witness, if anybody could.
func writeEntrants(w io.Writer, list []api.Entrant) {
	if len(list) == 0 {
		return
	}
	fmt.Fprintln(w, "These could come in as witnesses, and have not yet; `witnessctl member remove NAME` shuts a name out:")
	t := &table{head: []string{"Name", "Has", "Until", "By", "Asked from"}}
	for _, e := range list {
		t.add(cmp.Or(e.Name, "(anybody)"), e.Has, when(e.Until), dash(e.By), dash(e.From))
	}
	t.write(w)
}
