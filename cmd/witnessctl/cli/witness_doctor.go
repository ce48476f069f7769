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
		use: "doctor", flags: a.doctor, short: "Diagnose problems and show how to fix them",
		long: `Checks the witnesses in --server, and lists the problems with their fixes, the most
severe first. If this machine has a witness configuration, the command also checks this
machine, even when witnessd is not running. It changes nothing.

The exit code is 1 if there is a problem, and 0 if there is only advice.
See docs/troubleshooting/runbooks.md.`,
		example: "  witnessctl doctor\n  witnessctl doctor -o json",
	}
}

func (a *app) doctor(c *cobra.Command) action {
	config := "/etc/quorate/witnessd.yaml"
	c.Flags().StringVar(&config, "config", config, "path to the configuration file of the witness on this machine, if there is one")
	return func(ctx context.Context, _ []string) error {
		r, err := localDoctor(ctx, config)
		if err != nil {
			return err
		}
		doctor.RunChecks(ctx, r, doctor.WitnessChecks, a.examine(ctx))
		if err := a.print(r, r.WriteText); err != nil {
			return err
		}
		if r.FailureCount() > 0 {
			return &exitError{ExitError, fmt.Errorf("found %s", count(r.FailureCount(), "problem"))}
		}
		return nil
	}
}

// localDoctor lets the witness's own program look at this machine: it alone reads
// the configuration as the witness would.
func localDoctor(ctx context.Context, config string) (*doctor.Result, error) {
	r := &doctor.Result{Problems: []api.Condition{}}
	if _, err := os.Stat(config); errors.Is(err, os.ErrNotExist) {
		return r, nil
	}
	program, err := exec.LookPath("witnessd")
	if err != nil {
		return r, nil // a copy of the file on the desk of an operator
	}
	out, err := exec.CommandContext(ctx, program, "doctor", "--config", config, "--output", "json").Output()
	if err != nil && !errors.As(err, new(*exec.ExitError)) {
		return nil, err
	}
	if err := json.Unmarshal(out, r); err != nil {
		return nil, fmt.Errorf("`%s doctor` returned no valid result. Check that witnessd and witnessctl have the same version. Cause: %w", program, err)
	}
	return r, nil
}

// examine asks every witness for its own view, not just the first that answers.
func (a *app) examine(ctx context.Context) *doctor.WitnessResponses {
	cl := &doctor.WitnessResponses{Status: map[string]*adminapi.StatusBody{}, Errs: map[string]error{}}
	best, ask := "", func(server string) (*adminapi.StatusBody, error) {
		raw, err := a.attempt(ctx, server, call{method: http.MethodGet, path: "/v1/status", again: true})
		s := &adminapi.StatusBody{}
		if err == nil {
			err = a.decode(raw, s)
		}
		return s, err
	}
	for _, server := range a.servers {
		s, err := ask(server)
		if err != nil {
			cl.Errs[server] = reason(err)
			continue
		}
		cl.Status[server] = s
		if cl.Preferred == nil || cl.Preferred.ReadOnly && !s.ReadOnly {
			cl.Preferred, best = s, server
		}
	}
	if cl.Preferred == nil {
		return cl
	}
	// This makes it compare the witnesses now, and not within a minute. One that stands alone refuses.
	if _, err := a.attempt(ctx, best, call{method: http.MethodGet, path: "/v1/drift", again: true}); err == nil {
		if s, err := ask(best); err == nil {
			cl.Preferred = s
		}
	}
	return cl
}
