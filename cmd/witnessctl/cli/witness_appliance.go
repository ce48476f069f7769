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
		use: "appliance", short: "Configure and upgrade witness appliances",
		example: "  witnessctl appliance show w2\n  witnessctl appliance set w2 ntp=10.0.2.1",
		sub: []command{
			{
				use: "show NAME", args: cobra.ExactArgs(1), run: a.showAppliance, short: "Show an appliance's settings, both configured and automatically detected",
				example: "  witnessctl appliance show w2",
			},
			{
				use: "set NAME SETTING=VALUE...", args: cobra.MinimumNArgs(2), changes: recorded, flags: a.changeAppliance, short: "Change the settings of an appliance, with automatic rollback",
				long: `The settings are address, gateway, dns, ntp, interface, bond, vlan, syslog and
unhealthy_timeout (see docs/guides/appliance.md). Settings that you omit are unchanged.
An empty value, as in ntp=, restores the default. If a setting has several values,
separate them with commas.

The appliance tries the new settings, and keeps them only if three checks pass. First,
the configured servers, such as DNS and NTP servers, must respond. Second, the appliance's
witness must be in the quorum. Third, witnessctl must be able to reconnect to the appliance. If the
checks do not pass, or if you interrupt this command, the appliance restores its old
settings after --timeout.

Changing address, interface, bond or vlan makes the witness unreachable for a few
seconds. If the address changes, Quorate updates it in the list of witnesses, in the witness's
certificate and in the name server records. Quorate does not update clients such as
Patroni, so change the address there yourself.
` + "`witnessctl doctor`" + ` reminds you to do so.

The exit code is 2 if the change was refused, and 1 if it was rolled back.`,
				example: "  witnessctl appliance set w2 ntp=10.0.2.1,10.0.1.1 syslog='udp 10.0.1.5'\n  witnessctl appliance set w2 address=10.0.2.21/24",
			},
			a.upgradeCommand(),
			a.consoleCommand(),
		},
	}
}

// at returns a client of one witness.
func (a *app) at(ctx context.Context, name string) (*app, error) {
	var body adminapi.WitnessesBody
	if err := a.get(ctx, "/v1/witnesses", nil, &body); err != nil {
		return nil, err
	}
	a.learn(body.Witnesses)
	i := slices.IndexFunc(body.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("witness %q does not exist. List the witnesses with `witnessctl witness list`", name)
	}
	if body.Witnesses[i].API == "" {
		return nil, fmt.Errorf("the API address of %s is unknown. The other witnesses have not reached %[1]s since their last start. "+
			"Use --server to give the address of %[1]s", name)
	}
	return a.only(body.Witnesses[i].API), nil
}

func (a *app) showAppliance(ctx context.Context, args []string) error {
	there, err := a.at(ctx, args[0])
	if err != nil {
		return err
	}
	return do(ctx, there, get("/v1/appliance", nil), func(w io.Writer, body *adminapi.ApplianceBody) {
		for _, name := range settings.Names {
			if text := body.Configured[name]; text != "" {
				fmt.Fprintf(w, "%-10s %s\n", name, text)
			} else if text := body.Discovered[name]; text != "" {
				fmt.Fprintf(w, "%-10s %s (automatic)\n", name, text)
			}
		}
		if body.Trial != nil {
			fmt.Fprintf(w, "\nLast change (by %s): %s\n", body.Trial.By, trialText(args[0], body.Trial))
		}
	})
}

func trialText(name string, t *hw.Trial) string {
	if t == nil {
		return name + " already has these settings"
	}
	if t.State == hw.TrialRolledBack {
		return fmt.Sprintf("%s rolled back the change %s: %s", name, t.Change, t.Reason)
	}
	return name + map[string]string{hw.TrialPlanned: " would apply ", hw.TrialPending: " is testing ", hw.TrialConfirmed: " is healthy and has kept "}[t.State] + t.Change
}

func (a *app) changeAppliance(c *cobra.Command) action {
	order := api.SettingsRequest{Settings: map[string]string{}}
	var limit time.Duration
	c.Flags().DurationVar(&limit, "timeout", 3*time.Minute, "roll the change back if the witness is not confirmed healthy within this time")
	c.Flags().BoolVar(&order.Force, "force", false, "proceed even if another witness is down, at the risk of losing the quorum temporarily")
	c.Flags().BoolVar(&order.DryRun, "dry-run", false, "validate the settings and show the changes without applying them")
	return func(ctx context.Context, args []string) error {
		var faults []error
		for _, arg := range args[1:] {
			name, text, ok := strings.Cut(arg, "=")
			if _, twice := order.Settings[name]; !ok {
				faults = append(faults, fmt.Errorf("%q is not in the form SETTING=VALUE, such as ntp=10.0.2.1", arg))
			} else if twice {
				faults = append(faults, fmt.Errorf("the setting %s is repeated. Give each setting once, and "+
					"separate several values with commas, as in ntp=10.0.2.1,10.0.1.1", name))
			}
			order.Settings[name] = text
		}
		if limit < 30*time.Second || limit > 30*time.Minute {
			faults = append(faults, fmt.Errorf("--timeout must be between 30s and 30m, but is %s", limit))
		}
		if order.ConfirmTimeout = limit.Seconds(); len(faults) > 0 {
			return errors.Join(faults...)
		}
		return a.setAppliance(ctx, args[0], order)
	}
}

func (a *app) setAppliance(ctx context.Context, name string, order api.SettingsRequest) error {
	var body adminapi.SettingsTrialBody
	there, err := a.at(ctx, name)
	if err == nil {
		err = there.send(ctx, post("/v1/appliance", order), &body)
	}
	if t := body.Trial; err == nil && t != nil && t.State == hw.TrialPending {
		a.say("%s. The change is rolled back in %s unless the witness is confirmed healthy by then.", trialText(name, t), since(t.Timeout))
		body, err = there.confirmTrial(ctx, t, order.Force)
	}
	if err != nil {
		return err
	}
	t := body.Trial
	if t != nil && t.State == hw.TrialRolledBack {
		return errors.Join(a.print(body, func(io.Writer) {}), errors.New(trialText(name, t)))
	}
	moved := t != nil && t.State == hw.TrialConfirmed && t.Address != ""
	if members := new(adminapi.WitnessesBody); moved && there.get(ctx, "/v1/witnesses", nil, members) == nil {
		a.learn(members.Witnesses)
	}
	return a.print(body, func(w io.Writer) {
		if fmt.Fprintln(w, trialText(name, t)); moved {
			fmt.Fprintf(w, "The witness has the new address %s.\nNext, update it in the Patroni and corosync configurations and in the parent DNS zones.\n", t.Address)
		}
	})
}

// confirmTrial asks the witness, at its new address and its old one, until it has kept a change or gone back.
func (a *app) confirmTrial(ctx context.Context, t *hw.Trial, force bool) (adminapi.SettingsTrialBody, error) {
	if u, err := url.Parse(a.servers[0]); err == nil && t.Address != "" {
		u.Host = net.JoinHostPort(t.Address, u.Port())
		a.servers = []string{u.String(), a.servers[0]}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(t.Timeout)*time.Second+returnTime)
	defer cancel()
	for began, said := time.Now(), ""; ; {
		if !retry.Sleep(ctx, time.Second) {
			return adminapi.SettingsTrialBody{}, fmt.Errorf("the witness was not confirmed healthy, so the appliance rolls the change back. "+
				"For details, check `witnessctl events` and the appliance's console. Cause: %w", ctx.Err())
		}
		var body adminapi.SettingsTrialBody
		var apiErr *api.Error
		why := "the appliance is unreachable"
		switch err := a.send(ctx, post("/v1/appliance/confirm", api.ConfirmSettingsRequest{ID: t.ID, Force: force}).repeatable(), &body); {
		case errors.As(err, &apiErr) && apiErr.Code == api.CodeRefused:
			return body, err
		case apiErr != nil:
			why = apiErr.Error()
		case body.Trial == nil:
		case body.Trial.State != hw.TrialPending:
			return body, nil
		default:
			why = body.Trial.Reason
		}
		if why != said {
			said = why
			a.say("  still waiting after %s: %s", time.Since(began).Round(time.Second), why)
		}
	}
}
