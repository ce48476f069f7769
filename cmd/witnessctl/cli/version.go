package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/adminapi"
)

func (a *app) versionCommand() command {
	return command{
		use: "version", flags: a.showVersions, short: "Show the versions of witnessctl and of the witnesses",
		long: `Show the version of witnessctl and of each witness. The command contacts one witness, which
reports the version and reachability of all witnesses.

If no witness responds, only the client version is printed and the exit code is 1.`,
		example: "  witnessctl version\n  witnessctl version --client\n  witnessctl version -o json",
	}
}

// versionReport is the output of `witnessctl version`.
type versionReport struct {
	Client    string           `json:"client"`
	Witnesses []witnessVersion `json:"witnesses,omitempty"`
}

type witnessVersion struct {
	Name      string `json:"name"`
	Reachable bool   `json:"reachable"`
	Version   string `json:"version,omitempty"`
}

// showVersions defines the flags of `witnessctl version` and returns its action. The client's
// version is printed even if no witness responds.
func (a *app) showVersions(c *cobra.Command) action {
	clientOnly := c.Flags().Bool("client", false, "show only the version of witnessctl, without contacting a witness")
	return func(ctx context.Context, _ []string) error {
		report := &versionReport{Client: version}
		var err error
		if !*clientOnly {
			report.Witnesses, err = a.witnessVersions(ctx)
		}
		if apiErrorCode(err) != "" {
			err = &alreadyPrintedError{err} // The report is the only document on standard output.
		}
		if printErr := a.print(report, report.write); printErr != nil {
			return printErr
		}
		return err
	}
}

// witnessVersions returns the version of each witness, as reported by the first witness that
// responds. An unreachable witness has no version.
func (a *app) witnessVersions(ctx context.Context) ([]witnessVersion, error) {
	var status adminapi.StatusBody
	request := getCall("/v1/status", nil)
	request.failFast = true
	if err := a.send(ctx, request, &status); err != nil {
		return nil, err
	}
	return mapSlice(status.Witnesses, func(m adminapi.WitnessInfo) witnessVersion {
		switch {
		case m.Name == status.Node:
			return witnessVersion{Name: m.Name, Reachable: true, Version: status.Version}
		case m.Alive:
			return witnessVersion{Name: m.Name, Reachable: true, Version: m.Version}
		}
		return witnessVersion{Name: m.Name} // It may have been upgraded since its last report.
	}), nil
}

func (r *versionReport) write(w io.Writer) {
	fmt.Fprintln(w, ProgramName, r.Client)
	if len(r.Witnesses) == 0 {
		return
	}
	t := &table{head: []string{"Witness", "Reachable", "Version"}}
	for _, v := range r.Witnesses {
		t.add(v.Name, yesNo(v.Reachable), orDash(v.Version))
	}
	t.write(w)
}
