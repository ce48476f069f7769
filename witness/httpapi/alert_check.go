package httpapi

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// Checker makes the synthetic checks of one witness.
type Checker interface {
	// Statuses returns the declared checks with what the witnesses find.
	Statuses(witness.View) []alert.CheckStatus
	// RunOnce makes checks once, and returns by name the results that there are when ctx ends.
	RunOnce(ctx context.Context, checks []alert.Check) map[string]alert.CheckResult
	// LagHistory returns what this witness has seen of the lag in a cluster.
	LagHistory(cluster string) alert.LagHistory
	// RecordBackupReport takes what an agent says of the backups of a cluster.
	RecordBackupReport(cluster string, r api.BackupReport)
}

func (a *API) listChecks(ctx context.Context, _ *struct{}) (api.ChecksBody, error) {
	v := a.b.View()
	sees := a.sees(ctx, v.State)
	checks := slices.DeleteFunc(a.opts.Checker.Statuses(v), func(c alert.CheckStatus) bool { return !sees(c.Cluster, "") })
	return api.ChecksBody{Meta: a.meta(v.State), Witnesses: list(v.Voters), Checks: apiconv.Slice(checks, apiconv.CheckStatus)}, nil
}

type reportBackupInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	Body    api.BackupReport
}

func (in *reportBackupInput) target(s *witness.State) access.Target {
	return agentTarget(s, in.Cluster, in.Body.Host)
}

func (a *API) reportBackup(ctx context.Context, in *reportBackupInput) (api.BackupReportResponse, error) {
	s := a.b.State()
	if err := checkAgentTask(s, "cannot accept the backup report", in.Cluster, in.Body.Host); err != nil {
		return api.BackupReportResponse{}, err
	}
	if err := checkNotOtherHost(ctx, s, in.Body.Host); err != nil {
		return api.BackupReportResponse{}, err
	}
	a.opts.Checker.RecordBackupReport(in.Cluster, in.Body)
	return api.BackupReportResponse{Meta: a.meta(s)}, nil
}

// checksTime is what the checks of a declaration get together.
const checksTime = 4 * time.Second

// tryChecks makes the checks of a declaration once. Credentials that a service refuses are a fault. Any other failure is a
// warning: it may be the very thing that the check is for.
func (a *API) tryChecks(ctx context.Context, d *manifest.Manifest, cfg, beside *witness.Config) (faults, warnings api.ConfigErrors) {
	ctx, cancel := context.WithTimeout(ctx, checksTime)
	defer cancel()
	found := a.opts.Checker.RunOnce(ctx, slices.DeleteFunc(slices.Clone(cfg.Checks), func(c alert.Check) bool {
		return !slices.ContainsFunc(d.Config.Checks, func(own alert.Check) bool { return own.Name == c.Name })
	}))
	tell := func(refused bool) api.ConfigErrors {
		return d.Warnings(beside, func(view *witness.Config) (out []host.ValidationError) {
			for i, c := range view.Checks {
				if r, tried := found[c.Name]; tried && (!r.OK || r.Expiring) && r.Refused == refused {
					out = append(out, host.ValidationError{Path: fmt.Sprintf("checks[%d].settings", i), Msg: fmt.Sprintf("check %q, run by witness %s: %s", c.Name, r.Witness, r.Text)})
				}
			}
			return out
		})
	}
	return tell(true), tell(false)
}
