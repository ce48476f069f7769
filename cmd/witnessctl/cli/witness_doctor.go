package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/doctor"
)

func (a *app) doctorCommand() command {
	return command{
		use: "doctor", flags: a.runDoctor, short: "Diagnose problems and show how to fix them",
		long: `Checks the witnesses in --server, and lists the problems with their fixes, the most severe
first. If a witness is configured on this machine, the command also checks this machine,
even when the witness is not running. The command changes nothing.

The exit code is 1 if there is a problem, and 0 if there is only advice.
See docs/troubleshooting/runbooks.md.`,
		example: "  witnessctl doctor\n  witnessctl doctor -o json",
	}
}

// runDoctor defines the flags of `witnessctl doctor` and returns its action, which checks this
// machine and the witnesses, and fails if it finds a problem.
func (a *app) runDoctor(c *cobra.Command) action {
	config := "/etc/quorate/witnessd.yaml"
	c.Flags().StringVar(&config, "config", config,
		"path to the configuration file of the witness on this machine, if there is one")
	return func(ctx context.Context, _ []string) error {
		r, err := runLocalDoctor(ctx, config)
		if err != nil {
			return err
		}
		doctor.RunChecks(ctx, r, doctor.WitnessChecks, a.queryAllWitnesses(ctx))
		if err := a.print(r, r.WriteText); err != nil {
			return err
		}
		if r.FailureCount() > 0 {
			return &exitError{ExitError, fmt.Errorf("found %s", formatCount(r.FailureCount(), "problem"))}
		}
		return nil
	}
}

// runLocalDoctor runs `witnessd doctor` to check this machine, because only witnessd reads the
// configuration exactly as the witness does. The result is empty if the configuration or witnessd
// is missing.
func runLocalDoctor(ctx context.Context, config string) (*doctor.Result, error) {
	r := &doctor.Result{Problems: []api.Condition{}}
	if _, err := os.Stat(config); errors.Is(err, os.ErrNotExist) {
		return r, nil
	}
	program, err := exec.LookPath("witnessd")
	if err != nil {
		return r, nil // Without witnessd, the file is only a copy on an operator's machine.
	}
	out, err := exec.CommandContext(ctx, program, "doctor", "--config", config, "--output", "json").Output()
	if err != nil && !errors.As(err, new(*exec.ExitError)) {
		return nil, err
	}
	if err := json.Unmarshal(out, r); err != nil {
		return nil, fmt.Errorf("`%s doctor` returned no valid result. "+
			"Check that witnessd and witnessctl have the same version. Cause: %w", program, err)
	}
	return r, nil
}

// queryAllWitnesses asks every witness for its status, not just the first one that responds. The
// preferred response is the first from a witness with a quorum, or else the first of all.
func (a *app) queryAllWitnesses(ctx context.Context) *doctor.WitnessResponses {
	responses := &doctor.WitnessResponses{Status: map[string]*adminapi.StatusBody{}, Errs: map[string]error{}}
	best := ""
	queryStatus := func(server string) (*adminapi.StatusBody, error) {
		raw, err := a.sendToServer(ctx, server, apiCall{method: http.MethodGet, path: "/v1/status", isRepeatable: true})
		s := &adminapi.StatusBody{}
		if err == nil {
			err = a.decodeForOutput(raw, s)
		}
		return s, err
	}
	for _, server := range a.servers {
		s, err := queryStatus(server)
		if err != nil {
			responses.Errs[server] = unwrapURLError(err)
			continue
		}
		responses.Status[server] = s
		if responses.Preferred == nil || responses.Preferred.ReadOnly && !s.ReadOnly {
			responses.Preferred = s
			best = server
		}
	}
	if responses.Preferred == nil {
		return responses
	}
	// Reading /v1/drift makes the witness compare all witnesses now instead of within a minute, so
	// its status is read again afterward. A standalone witness refuses the request.
	detectDrift := apiCall{method: http.MethodGet, path: "/v1/drift", isRepeatable: true}
	if _, err := a.sendToServer(ctx, best, detectDrift); err == nil {
		if s, err := queryStatus(best); err == nil {
			responses.Preferred = s
		}
	}
	return responses
}
