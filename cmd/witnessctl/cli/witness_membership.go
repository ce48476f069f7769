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
	"github.com/quorate/quorate/witness/membership"
)

func (a *app) witnessCommand() command {
	return command{
		use: "witness", short: "List, add, replace and remove witnesses",
		example: "  witnessctl witness list\n" +
			"  witnessctl witness replace w3 w4 10.0.3.12:7400 --reason 'its disk died'",
		sub: []command{
			{
				use:   "list",
				run:   showPath(a, "/v1/witnesses", writeWitnesses),
				short: "List the witnesses and pending invitations",
			},
			{
				use:     "invite [NAME]...",
				args:    cobra.MaximumNArgs(4),
				changes: reasonOptional,
				flags:   a.inviteWitnesses,
				short:   "Create a single-use token with which a new witness can join",
				long: `Prints a token that lets one new witness join. The token expires after one hour, unless
you set another lifetime with --ttl. The token also tells the new witness which
certificate authority (CA) to trust, so that it can authenticate the existing witnesses.
Treat the token like a password, because it lets any machine join as a witness.

If you name several new witnesses, each gets its own token. With -o json, each token is
printed as a separate object.`,
				example: "  witnessctl witness invite w2 w3\n" +
					"  witnessctl witness invite w2 --address 10.0.2.11 --ttl 10m",
			},
			{
				use: "check", run: a.checkPlacement, short: "Check whether a single failure could break the quorum",
				long: `Looks for components, such as a site or a power feed, whose failure would affect several
witnesses at once. The check uses the measured round-trip times and these settings of each
witness: site, uplink, hypervisor, power_feed and depends_on. Risks that would break the
quorum are marked with "!!", and cause the command to exit with 2.`,
			},
			{
				use:     "add NAME PEER-ADDRESS",
				args:    cobra.ExactArgs(2),
				changes: reasonOptional,
				flags:   a.changeMembership(addWitnessCall),
				short:   "Add a witness that is waiting to join",
				long: `Adds a running witness that has "join: true" in witnessd.yaml. The witness becomes a voter
once it has copied the Raft log. You can safely repeat the command while the log is being
copied.

If another witness is down, you may need to bring it back or remove it before the new
witness can become a voter.

A witness that has lost its disk must join under a new name. It no longer knows how it has
voted, so under its old name it could vote twice in the same Raft election.`,
				example: "  witnessctl witness add w4 10.0.3.11:7400\n" +
					"  witnessctl witness add w4 10.0.3.11:7400 --dry-run",
			},
			{
				use:     "replace OLD NEW PEER-ADDRESS",
				args:    cobra.ExactArgs(3),
				changes: reasonOptional,
				flags:   a.replaceWitness,
				short:   "Replace a witness with a new one",
				long: `First start the new witness with "join: true" in its witnessd.yaml. The command adds that
witness, and makes it a voter once it has copied the Raft log. The command then removes
the old witness. The new witness needs a name that has never been used.

If the old witness is down, it is removed before the new one becomes a voter. If both have
the same address, the old witness is removed before the new one is added.

If the command is interrupted, run it again to continue.`,
				example: "  witnessctl witness replace w3 w4 10.0.3.12:7400 --reason 'its disk died'",
			},
			{
				use:     "set-address NAME PEER-ADDRESS",
				args:    cobra.ExactArgs(2),
				changes: reasonOptional,
				flags:   a.changeMembership(setAddressCall),
				short:   "Update the address of a witness",
				long: `Tells the other witnesses to use a new address for a witness. The witness keeps its Raft
log and stays a voter. If it does not respond at the new address, nothing is changed. You
usually do not need this command. If you put the new address in the witness's own
witnessd.yaml, the other witnesses learn it automatically.`,
				example: "  witnessctl witness set-address w3 10.0.3.12:7400 --reason 'new uplink'",
			},
			{
				use:     "remove NAME",
				args:    cobra.ExactArgs(1),
				changes: reasonOptional,
				flags:   a.changeMembership(removeWitnessCall),
				short:   "Remove a witness permanently",
				long: `Removes a witness from the witness cluster. If that witness is the Raft leader, it first
hands over the leadership. The name of a removed witness can never be used again.

The removal is refused if it would break the quorum. If the witness cluster could no longer
survive one witness failure, you must add --override witness.spare.`,
				example: "  witnessctl witness remove w3 --reason 'moved to another site'",
			},
			{
				use:     "promote NAME",
				args:    cobra.ExactArgs(1),
				changes: reasonOptional,
				flags:   a.changeMembership(setVoteCall(true)),
				short:   "Make a non-voting witness a voter, so that it counts toward the quorum",
				example: "  witnessctl witness promote w4",
			},
			{
				use:     "demote NAME",
				args:    cobra.ExactArgs(1),
				changes: reasonOptional,
				flags:   a.changeMembership(setVoteCall(false)),
				short:   "Make a witness a non-voter (it keeps its data but does not count toward quorum)",
				example: "  witnessctl witness demote w4 --reason 'unreliable network link'",
			},
			{
				use:     "move-leader [NAME]",
				args:    cobra.MaximumNArgs(1),
				changes: reasonOptional,
				run:     a.moveLeader,
				short:   "Transfer the Raft leadership to another witness",
				example: "  witnessctl witness move-leader w2",
			},
		},
	}
}

// membershipChangeTimeout is the time that one membership request may take, which includes copying
// the Raft log to a new witness.
const membershipChangeTimeout = 40 * time.Second

// changeMembership returns the flag definition and the action of a command that changes the set of
// witnesses. buildCall creates the API call from the shared flags and the command's arguments.
func (a *app) changeMembership(
	buildCall func(request api.MembershipRequest, args []string) apiCall,
) func(*cobra.Command) action {
	return func(c *cobra.Command) action {
		var request api.MembershipRequest
		c.Flags().StringSliceVar(&request.Override, "override", nil,
			"IDs of the safety rules to override. When a rule refuses a change, the error message shows its ID. "+
				"Rules that protect the quorum cannot be overridden")
		c.Flags().BoolVar(&request.DryRun, "dry-run", false,
			"show the steps and their effect on the quorum without changing anything")
		return func(ctx context.Context, args []string) error {
			request.By = a.by
			request.Reason = a.reason
			change := buildCall(request, args)
			change.wait = membershipChangeTimeout
			var body adminapi.WitnessesBody
			if err := a.send(ctx, change, &body); err != nil {
				return err
			}
			return a.printMembershipResult(&body, request.DryRun)
		}
	}
}

// addWitnessCall returns the call for `witness add NAME PEER-ADDRESS`.
func addWitnessCall(o api.MembershipRequest, args []string) apiCall {
	return postCall("/v1/witnesses", api.AddWitnessRequest{Name: args[0], Peer: args[1], MembershipRequest: o}).
		asRepeatable()
}

// setAddressCall returns the call for `witness set-address NAME PEER-ADDRESS`.
func setAddressCall(o api.MembershipRequest, args []string) apiCall {
	return postCall(apiPath("witnesses", args[0], "address"), api.WitnessAddressRequest{
		Peer:              args[1],
		MembershipRequest: o,
	}).asRepeatable()
}

// removeWitnessCall returns the call for `witness remove NAME`. Only its dry run is repeatable.
func removeWitnessCall(o api.MembershipRequest, args []string) apiCall {
	q := buildQuery("by", o.By, "reason", o.Reason, "override", strings.Join(o.Override, ","))
	if o.DryRun {
		q.Set("dry_run", "true")
	}
	return apiCall{method: http.MethodDelete, path: apiPath("witnesses", args[0]), query: q, isRepeatable: o.DryRun}
}

// setVoteCall returns the call builder for `witness promote` (if vote is true) or `witness demote`.
func setVoteCall(vote bool) func(api.MembershipRequest, []string) apiCall {
	return func(o api.MembershipRequest, args []string) apiCall {
		return postCall(apiPath("witnesses", args[0], "vote"),
			api.WitnessVoteRequest{Vote: vote, MembershipRequest: o}).asRepeatable()
	}
}

// replaceWitness defines the flags of `witness replace` and returns its action. The action repeats
// the request until the timeout while the witnesses report no quorum, which they do while the new
// witness is copying the Raft log.
func (a *app) replaceWitness(c *cobra.Command) action {
	limit := c.Flags().Duration("timeout", 5*time.Minute,
		"how long to keep retrying while the new witness copies the Raft log")
	replace := a.changeMembership(func(o api.MembershipRequest, args []string) apiCall {
		return postCall(apiPath("witnesses", args[0], "replace"), api.AddWitnessRequest{
			Name:              args[1],
			Peer:              args[2],
			MembershipRequest: o,
		}).asRepeatable()
	})(c)
	return func(ctx context.Context, args []string) error {
		for giveUp := time.Now().Add(*limit); ; {
			err := replace(ctx, args)
			if apiErrorCode(err) != api.CodeNoQuorum || time.Now().After(giveUp) {
				return err
			}
			// The witness's advice to repeat the command applies only after the last attempt.
			fmt.Fprintln(a.err, "The replacement has not finished. Retrying automatically. Last error:",
				strings.Replace(err.Error(), ", and repeat the command", "", 1))
			if !retry.Sleep(ctx, 2*time.Second) {
				return err
			}
		}
	}
}

// moveLeader runs `witness move-leader`, which transfers the Raft leadership to the named witness,
// or to any other if no name is given.
func (a *app) moveLeader(ctx context.Context, args []string) error {
	return sendAndPrint(ctx, a, postCall("/v1/leader", map[string]string{"to": optionalArg(args, 0)}), writeWitnesses)
}

// printMembershipResult prints the witnesses after a membership change. For a dry run, it prints
// the steps and their effect on the quorum instead, and returns an error if a rule would refuse the
// change.
func (a *app) printMembershipResult(body *adminapi.WitnessesBody, dryRun bool) error {
	evaluation := body.Verdict
	// The verdict lists the steps of the change and its effect on the quorum. Its Rule is set if a
	// rule would refuse the change.
	if !dryRun || evaluation == nil {
		if evaluation != nil && a.format == formatTable {
			for _, w := range evaluation.Warnings {
				writeLine(a.err, "warning:", w)
			}
		}
		return a.print(body, func(w io.Writer) { writeWitnesses(w, body) })
	}
	err := a.print(body, func(w io.Writer) {
		for i, step := range evaluation.Steps {
			fmt.Fprintf(w, "%d. %s\n", i+1, step)
		}
		t := &table{head: []string{"", "Voters", "Reachable", "Quorum", "Failures tolerated"}}
		addRow := func(label string, s membership.QuorumStatus) {
			tolerated := max(s.FailureTolerance, 0)
			t.add(label, fmt.Sprint(s.Voters), fmt.Sprint(s.Alive), fmt.Sprint(s.Majority), fmt.Sprint(tolerated))
		}
		addRow("before", evaluation.Before)
		addRow("after", evaluation.After)
		t.write(w)
		for _, warning := range evaluation.Warnings {
			writeLine(w, "warning:", warning)
		}
	})
	if err != nil || evaluation.Rule == "" {
		return err
	}
	text := "the change would be refused by rule " + evaluation.Rule + ": " + evaluation.Reason
	if evaluation.Overridable {
		text += ". To proceed anyway, add --override " + evaluation.Rule
	}
	return &exitError{ExitRefused, errors.New(text)}
}

func writeWitnesses(w io.Writer, body *adminapi.WitnessesBody) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Witness", "Leader", "Alive", "Vote", "Peer", "API"}}
	for _, m := range body.Witnesses {
		t.add(m.Name, yesNo(m.Name == body.Leader), formatLiveness(&m), yesNo(m.Voter), orDash(m.Peer), orDash(m.API))
	}
	t.write(w)
	writePendingWitnesses(w, body.PendingWitnesses)
}

// inviteWitnesses defines the flags of `witness invite` and returns its action, which creates one
// join token for each name. Without a name, it creates one token for any name.
func (a *app) inviteWitnesses(c *cobra.Command) action {
	var ttl time.Duration
	var address string
	c.Flags().DurationVar(&ttl, "ttl", time.Hour, "how long the new witness's join token is valid")
	c.Flags().StringVar(&address, "address", "", "address of the new witness, to check that no other witness uses it")
	return func(ctx context.Context, names []string) error {
		if len(names) > 1 && address != "" {
			return errors.New("--address cannot be used with several names. Invite each witness separately")
		} else if len(names) == 0 {
			names = []string{""}
		}
		for i, name := range names {
			request := api.InviteRequest{Name: name, TTL: ttl.Seconds(), By: a.by, Address: address}
			err := sendAndPrint(ctx, a, postCall("/v1/invites", request), func(w io.Writer, body *api.InviteResult) {
				if i == 0 {
					fmt.Fprintf(w, "Each token is valid for %s.\n"+
						"On a new appliance, paste the token into the setup page. On any other machine, run:\n",
						formatSeconds(body.TTL))
				}
				fmt.Fprintf(w, "\n  witnessctl join %s --name %s --address %s\n",
					body.Token, cmp.Or(name, "NAME"), cmp.Or(address, "ADDRESS"))
			})
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// writePendingWitnesses lists the machines that may join as a witness but have not joined yet. It
// prints nothing if there are none.
func writePendingWitnesses(w io.Writer, list []api.PendingWitness) {
	if len(list) == 0 {
		return
	}
	writeLine(w, "These witnesses are allowed to join but have not joined yet. "+
		"To prevent one from joining, run `witnessctl witness remove NAME`.")
	t := &table{head: []string{"Name", "Credential", "Expires", "Issued by", "Used from address"}}
	for _, e := range list {
		t.add(cmp.Or(e.Name, "(any name)"), e.Credential, formatTime(e.ExpiresAt), orDash(e.By), orDash(e.From))
	}
	t.write(w)
}
