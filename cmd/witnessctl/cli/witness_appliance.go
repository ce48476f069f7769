package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

// returnTime is how long a machine may take to answer again with its old settings.
const returnTime = 3 * time.Minute

func (a *app) applianceCommand() command {
	return command{
		use: "appliance", short: "See and change the settings of witnesses that are appliances",
		example: "  witnessctl appliance show w2\n  witnessctl appliance set w2 ntp=10.0.2.1",
		sub: []command{
			{
				use: "show NAME", args: cobra.ExactArgs(1), run: a.showAppliance, short: "Show the settings of an appliance, and what it has from the network",
				example: "  witnessctl appliance show w2",
			},
			{
				use: "set NAME SETTING=VALUE...", args: cobra.MinimumNArgs(2), changes: recorded, flags: a.changeAppliance, short: "Change settings of an appliance; it goes back by itself if they do not work",
				long: `set changes address, gateway, dns, ntp, interface, bond, vlan, syslog or patience of an
appliance (docs/appliance.md). What is not named stays; SETTING= brings the default
back; a list has commas.

The machine only tries the change. It keeps it when what you named answers, the
witness votes, and this command has reached it again. Otherwise, and if you end this
command, everything is as before after --limit.

With another address, interface, bond or vlan the witness is away for some seconds.
Members, certificate and name servers follow an address; the configurations of
databases do not: ` + "`witnessctl doctor`" + ` reminds you of them.

Exit code 2: the change was refused. 1: it was tried and undone.`,
				example: "  witnessctl appliance set w2 ntp=10.0.2.1,10.0.1.1 syslog='udp 10.0.1.5'\n  witnessctl appliance set w2 address=10.0.2.21/24",
			},
		},
	}
}

// at returns a client of one witness.
func (a *app) at(ctx context.Context, name string) (*app, error) {
	var body adminapi.MembersBody
	if err := a.get(ctx, "/v1/members", nil, &body); err != nil {
		return nil, err
	}
	a.learn(body.Members)
	i := slices.IndexFunc(body.Members, func(m adminapi.NodeMember) bool { return m.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("there is no witness %q: `witnessctl member list` names them", name)
	}
	if body.Members[i].API == "" {
		return nil, fmt.Errorf("the others have not heard of %s since they started: name its own address with --server", name)
	}
	return a.only(body.Members[i].API), nil
}

func (a *app) showAppliance(ctx context.Context, args []string) error {
	there, err := a.at(ctx, args[0])
	if err != nil {
		return err
	}
	return do(ctx, there, get("/v1/appliance", nil), func(w io.Writer, body *adminapi.ApplianceBody) {
		for _, name := range settings.Names {
			if text := body.Named[name]; text != "" {
				fmt.Fprintf(w, "%-10s %s\n", name, text)
			} else if text := body.Found[name]; text != "" {
				fmt.Fprintf(w, "%-10s %s (automatic)\n", name, text)
			}
		}
		if body.Trial != nil {
			fmt.Fprintf(w, "\nLast change, by %s: %s\n", body.Trial.By, trialText(args[0], body.Trial))
		}
	})
}

func trialText(name string, t *hw.Trial) string {
	if t == nil {
		return name + " has these settings already"
	}
	if t.State == hw.TrialReturned {
		return fmt.Sprintf("%s has its settings as before, and does not keep %s: %s", name, t.Change, t.Reason)
	}
	return name + map[string]string{hw.TrialPlanned: " would try ", hw.TrialTried: " tries ", hw.TrialKept: " is well, and keeps "}[t.State] + t.Change
}

func (a *app) changeAppliance(c *cobra.Command) action {
	order := api.SettingsOrder{Settings: map[string]string{}}
	var limit time.Duration
	c.Flags().DurationVar(&limit, "limit", 3*time.Minute, "after which the machine goes back, unless it was found well")
	c.Flags().BoolVar(&order.Force, "force", false, "also while another witness is away: nothing is decided while this one is, too")
	c.Flags().BoolVar(&order.DryRun, "dry-run", false, "check the settings, say what would be different, and change nothing")
	return func(ctx context.Context, args []string) error {
		var faults []error
		for _, arg := range args[1:] {
			name, text, ok := strings.Cut(arg, "=")
			if _, twice := order.Settings[name]; !ok || twice {
				faults = append(faults, fmt.Errorf("%q: write each setting once, as ntp=10.0.2.1,10.0.1.1", arg))
			}
			order.Settings[name] = text
		}
		if limit < 30*time.Second || limit > 30*time.Minute {
			faults = append(faults, fmt.Errorf("--limit %s: take 30s to 30m", limit))
		}
		if order.Limit = limit.Seconds(); len(faults) > 0 {
			return errors.Join(faults...)
		}
		return a.setAppliance(ctx, args[0], order)
	}
}

func (a *app) setAppliance(ctx context.Context, name string, order api.SettingsOrder) error {
	var body adminapi.TrialBody
	there, err := a.at(ctx, name)
	if err == nil {
		err = there.send(ctx, post("/v1/appliance", order), &body)
	}
	if t := body.Trial; err == nil && t != nil && t.State == hw.TrialTried {
		a.say("%s, and goes back in %s unless it is well", trialText(name, t), since(t.Limit))
		body, err = there.confirmTrial(ctx, t, order.Force)
	}
	if err != nil {
		return err
	}
	t := body.Trial
	if t != nil && t.State == hw.TrialReturned {
		return errors.Join(a.print(body, func(io.Writer) {}), errors.New(trialText(name, t)))
	}
	moved := t != nil && t.State == hw.TrialKept && t.Address != ""
	if members := new(adminapi.MembersBody); moved && there.get(ctx, "/v1/members", nil, members) == nil {
		a.learn(members.Members)
	}
	return a.print(body, func(w io.Writer) {
		if fmt.Fprintln(w, trialText(name, t)); moved {
			fmt.Fprintf(w, "Now write %s into the configurations of Patroni and corosync, and into the parent of your zones.\n", t.Address)
		}
	})
}

// confirmTrial asks the witness, at its new address and its old one, until it has kept a change or gone back.
func (a *app) confirmTrial(ctx context.Context, t *hw.Trial, force bool) (adminapi.TrialBody, error) {
	if u, err := url.Parse(a.servers[0]); err == nil && t.Address != "" {
		u.Host = net.JoinHostPort(t.Address, u.Port())
		a.servers = []string{u.String(), a.servers[0]}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(t.Limit)*time.Second+returnTime)
	defer cancel()
	for began, said := time.Now(), ""; ; {
		if !retry.Sleep(ctx, time.Second) {
			return adminapi.TrialBody{}, fmt.Errorf("the change was not confirmed, so the machine goes back by itself; `witnessctl events` and its console say more: %w", ctx.Err())
		}
		var body adminapi.TrialBody
		var apiErr *api.Error
		why := "it does not answer"
		switch err := a.send(ctx, post("/v1/appliance/confirm", api.TrialOrder{ID: t.ID, Force: force}).repeatable(), &body); {
		case errors.As(err, &apiErr) && apiErr.Code == api.CodeRefused:
			return body, err
		case apiErr != nil:
			why = apiErr.Error()
		case body.Trial == nil:
		case body.Trial.State != hw.TrialTried:
			return body, nil
		default:
			why = body.Trial.Reason
		}
		if why != said {
			said = why
			a.say("  %s: %s", time.Since(began).Round(time.Second), why)
		}
	}
}
