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

// rollbackGracePeriod is how long an appliance may take after a rollback to respond again with its
// old settings.
const rollbackGracePeriod = 3 * time.Minute

func (a *app) applianceCommand() command {
	return command{
		use: "appliance", short: "Configure and upgrade witness appliances",
		example: "  witnessctl appliance show w2\n  witnessctl appliance set w2 ntp=10.0.2.1",
		sub: []command{
			{
				use:     "show NAME",
				args:    cobra.ExactArgs(1),
				run:     a.showAppliance,
				short:   "Show an appliance's settings, both configured and automatically detected",
				example: "  witnessctl appliance show w2",
			},
			{
				use:     "set NAME SETTING=VALUE...",
				args:    cobra.MinimumNArgs(2),
				changes: reasonOptional,
				flags:   a.changeAppliance,
				short:   "Change the settings of an appliance, with automatic rollback",
				long: `The settings are address, gateway, dns, ntp, interface, bond, vlan, syslog, anycast and
unhealthy_timeout (see docs/guides/appliance.md). Settings that you omit are unchanged.
An empty value, as in ntp=, restores the default. If a setting has several values,
separate them with commas.

The appliance tries the new settings, and keeps them only if three checks pass. First, the
configured servers, such as DNS and NTP servers, must respond. Second, the witness that
runs on the appliance must be part of the quorum. Third, witnessctl must be able to
reconnect to the appliance. If the checks do not pass, or if you interrupt this command,
the appliance restores its old settings when the time limit expires (--timeout, 3 minutes
by default).

Changing address, interface, bond or vlan makes the witness unreachable for a few seconds.
If the address changes, Quorate updates it in the list of witnesses, in the witness's
certificate and in the name server records. You must change the address yourself in the
configuration of clients such as Patroni.
` + "`witnessctl doctor`" + ` reminds you to do so.

The exit code is 2 if the change was refused, and 1 if it was rolled back.`,
				example: "  witnessctl appliance set w2 ntp=10.0.2.1,10.0.1.1 syslog='udp 10.0.1.5'\n" +
					"  witnessctl appliance set w2 address=10.0.2.21/24",
			},
			a.upgradeCommand(),
			a.forwardLogCommand(),
		},
	}
}

// connectToWitness looks up the API address of the named witness, and returns an app that sends its
// requests only to that witness.
func (a *app) connectToWitness(ctx context.Context, name string) (*app, error) {
	var body adminapi.WitnessesBody
	if err := a.get(ctx, "/v1/witnesses", nil, &body); err != nil {
		return nil, err
	}
	a.saveWitnessAddresses(body.Witnesses)
	i := slices.IndexFunc(body.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("witness %q does not exist. List the witnesses with `witnessctl witness list`", name)
	}
	if body.Witnesses[i].API == "" {
		return nil, fmt.Errorf("the other witnesses do not know the API address of %s. Give that address with "+
			"--server", name)
	}
	return a.withServer(body.Witnesses[i].API), nil
}

// showAppliance runs `appliance show`, which prints the configured and the automatically detected
// settings of an appliance, and its last change.
func (a *app) showAppliance(ctx context.Context, args []string) error {
	appliance, err := a.connectToWitness(ctx, args[0])
	if err != nil {
		return err
	}
	return sendAndPrint(ctx, appliance, getCall("/v1/appliance", nil), func(w io.Writer, body *adminapi.ApplianceBody) {
		for _, name := range settings.Names {
			if text := body.Configured[name]; text != "" {
				fmt.Fprintf(w, "%-10s %s\n", name, text)
			} else if text := body.Discovered[name]; text != "" {
				fmt.Fprintf(w, "%-10s %s (automatic)\n", name, text)
			}
		}
		if body.Trial != nil {
			fmt.Fprintf(w, "\nLast change (by %s): %s\n", body.Trial.By, describeTrial(args[0], body.Trial))
		}
	})
}

// describeTrial describes the state of a trial, which is a change of settings that the appliance
// rolls back unless it is confirmed. A nil trial means that nothing had to change.
func describeTrial(name string, t *hw.Trial) string {
	if t == nil {
		return name + " already has these settings"
	}
	if t.State == hw.TrialRolledBack {
		return fmt.Sprintf("%s rolled back to its previous settings. Attempted change: %s. Cause: %s",
			name, t.Change, t.Reason)
	}
	verbs := map[string]string{
		hw.TrialPlanned:   " would apply this change: ",
		hw.TrialPending:   " is testing this change: ",
		hw.TrialConfirmed: " is healthy and has kept this change: ",
	}
	return name + verbs[t.State] + t.Change
}

// changeAppliance defines the flags of `appliance set` and returns its action, which parses the
// SETTING=VALUE arguments and applies them.
func (a *app) changeAppliance(c *cobra.Command) action {
	request := api.SettingsRequest{Settings: map[string]string{}}
	var limit time.Duration
	c.Flags().DurationVar(&limit, "timeout", 3*time.Minute,
		"roll the change back if the witness is not confirmed healthy within the given duration")
	c.Flags().BoolVar(&request.Force, "force", false,
		"proceed even if another witness is down, at the risk of losing the quorum temporarily")
	c.Flags().BoolVar(&request.DryRun, "dry-run", false,
		"validate the settings and show the changes without applying them")
	return func(ctx context.Context, args []string) error {
		var errs []error
		for _, arg := range args[1:] {
			name, text, ok := strings.Cut(arg, "=")
			if _, twice := request.Settings[name]; !ok {
				errs = append(errs, fmt.Errorf("%q is not in the form SETTING=VALUE, such as ntp=10.0.2.1", arg))
			} else if twice {
				errs = append(errs, fmt.Errorf("the setting %s is repeated. Give each setting once, and "+
					"separate several values with commas, as in ntp=10.0.2.1,10.0.1.1", name))
			}
			request.Settings[name] = text
		}
		if limit < 30*time.Second || limit > 30*time.Minute {
			errs = append(errs, fmt.Errorf("--timeout must be between 30s and 30m, but is %s", limit))
		}
		request.ConfirmTimeout = limit.Seconds()
		if len(errs) > 0 {
			return errors.Join(errs...)
		}
		return a.setAppliance(ctx, args[0], request)
	}
}

// setAppliance starts a trial of new settings on the named appliance, and waits until the appliance
// has kept them or rolled them back. If the appliance has a new address, client.yaml is updated.
func (a *app) setAppliance(ctx context.Context, name string, request api.SettingsRequest) error {
	var body adminapi.SettingsTrialBody
	appliance, err := a.connectToWitness(ctx, name)
	if err == nil {
		err = appliance.send(ctx, postCall("/v1/appliance", request), &body)
	}
	if trial := body.Trial; err == nil && trial != nil && trial.State == hw.TrialPending {
		a.printProgress("%s. If the witness is not confirmed healthy within %s, the change is rolled back.",
			describeTrial(name, trial), formatSeconds(trial.Timeout))
		body, err = appliance.confirmTrial(ctx, trial, request.Force)
	}
	if err != nil {
		return err
	}
	trial := body.Trial
	if trial != nil && trial.State == hw.TrialRolledBack {
		return errors.Join(a.print(body, func(io.Writer) {}), errors.New(describeTrial(name, trial)))
	}
	moved := trial != nil && trial.State == hw.TrialConfirmed && trial.Address != ""
	if members := new(adminapi.WitnessesBody); moved && appliance.get(ctx, "/v1/witnesses", nil, members) == nil {
		a.saveWitnessAddresses(members.Witnesses)
	}
	return a.print(body, func(w io.Writer) {
		fmt.Fprintln(w, describeTrial(name, trial))
		if moved {
			fmt.Fprintf(w, "The witness has the new address %s.\nNext, update this address in the Patroni and "+
				"corosync configurations and in the parent DNS zones.\n",
				trial.Address)
		}
	})
}

// confirmTrial asks the appliance every second to confirm a trial, until the appliance has kept the
// change or rolled it back. If the trial changes the address, it tries the new address first and
// then the old one.
func (a *app) confirmTrial(ctx context.Context, trial *hw.Trial, force bool) (adminapi.SettingsTrialBody, error) {
	if u, err := url.Parse(a.servers[0]); err == nil && trial.Address != "" {
		u.Host = net.JoinHostPort(trial.Address, u.Port())
		a.servers = []string{u.String(), a.servers[0]}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(trial.Timeout)*time.Second+rollbackGracePeriod)
	defer cancel()
	began := time.Now()
	lastPrinted := ""
	for {
		if !retry.Sleep(ctx, time.Second) {
			return adminapi.SettingsTrialBody{}, errors.New("it is unknown whether the appliance kept the new " +
				"settings. The command stopped waiting for the result. The appliance rolls the settings back unless " +
				"they were confirmed in time. To see the outcome, check `witnessctl events` and the appliance's " +
				"console")
		}
		var body adminapi.SettingsTrialBody
		var apiErr *api.Error
		waitReason := "the appliance is unreachable"
		switch err := a.send(ctx,
			postCall("/v1/appliance/confirm", api.ConfirmSettingsRequest{ID: trial.ID, Force: force}).asRepeatable(),
			&body); {
		case errors.As(err, &apiErr) && apiErr.Code == api.CodeRefused:
			return body, err
		case apiErr != nil:
			waitReason = apiErr.Error()
		case body.Trial == nil:
		case body.Trial.State != hw.TrialPending:
			return body, nil
		default:
			waitReason = body.Trial.Reason
		}
		if waitReason != lastPrinted {
			lastPrinted = waitReason
			a.printProgress("  still waiting after %s: %s", time.Since(began).Round(time.Second), waitReason)
		}
	}
}
