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

// Checker runs the synthetic health checks of one witness.
type Checker interface {
	// Statuses returns the configured checks, with the results of the witnesses.
	Statuses(witness.View) []alert.CheckStatus
	// RunOnce runs each check once. It returns the results, by check name, that are available when
	// ctx ends.
	RunOnce(ctx context.Context, checks []alert.Check) map[string]alert.CheckResult
	// LagHistory returns the replication lag that this witness has recorded for a cluster.
	LagHistory(cluster string) alert.LagHistory
	// RecordBackupReport records an agent's report about the backups of a cluster.
	RecordBackupReport(cluster string, r api.BackupReport)
	// RecordStorageReport records an agent's report for a GlusterFS or Ceph check.
	RecordStorageReport(check string, r api.StorageReport)
}

// listChecks returns the latest results of the health checks that the caller may read.
func (a *API) listChecks(ctx context.Context, _ *struct{}) (api.ChecksBody, error) {
	v := a.backend.View()
	canRead := a.newReadFilter(ctx, v.State)
	checks := slices.DeleteFunc(a.opts.Checker.Statuses(v), func(c alert.CheckStatus) bool {
		return !canRead(c.Cluster, "")
	})
	return api.ChecksBody{
		Meta:      a.metaOf(v.State),
		Witnesses: cloneNonNil(v.Voters),
		Checks:    apiconv.Slice(checks, apiconv.CheckStatus),
	}, nil
}

type reportBackupInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	Body    api.BackupReport
}

func (in *reportBackupInput) accessTarget(s *witness.State) access.Target {
	return agentTarget(s, in.Cluster, in.Body.Host)
}

// reportBackup passes an agent's report about a database backup to this witness's checker. The
// report is not written to the Raft log.
func (a *API) reportBackup(ctx context.Context, in *reportBackupInput) (api.BackupReportResponse, error) {
	s := a.backend.State()
	if err := checkAgentTask(s, "cannot accept the backup report", in.Cluster, in.Body.Host); err != nil {
		return api.BackupReportResponse{}, err
	}
	if err := checkNotOtherHost(ctx, s, in.Body.Host); err != nil {
		return api.BackupReportResponse{}, err
	}
	a.opts.Checker.RecordBackupReport(in.Cluster, in.Body)
	return api.BackupReportResponse{Meta: a.metaOf(s)}, nil
}

// getClusterBackups returns the age, the retention and the last restore test of a cluster's
// database backups.
func (a *API) getClusterBackups(_ context.Context, s *witness.State, in *clusterInput) (api.ClusterBackupsBody, error) {
	backups, ok := a.opts.ClusterBackups(s)[in.Cluster]
	if !ok {
		return api.ClusterBackupsBody{}, clusterNotFoundError(s, in.Cluster)
	}
	return api.ClusterBackupsBody{Backups: backups}, nil
}

// checkTestTimeout is the total time for testing the health checks of a configuration file.
const checkTestTimeout = 4 * time.Second

// testHealthChecks runs each health check that the manifest defines once. cfg is the configuration
// that results from applying the manifest to base.
//
// Credentials that a service refuses are an error. Any other failure is only a warning, because it
// may be exactly the problem that the check is meant to detect.
func (a *API) testHealthChecks(
	ctx context.Context, doc *manifest.Manifest, cfg, base *witness.Config,
) (errs, warnings api.ConfigErrors) {
	ctx, cancel := context.WithTimeout(ctx, checkTestTimeout)
	defer cancel()
	found := a.opts.Checker.RunOnce(ctx, slices.DeleteFunc(slices.Clone(cfg.Checks), func(c alert.Check) bool {
		return !slices.ContainsFunc(doc.Config.Checks, func(own alert.Check) bool { return own.Name == c.Name })
	}))
	// collect returns the problems whose credentials were, or were not, refused.
	collect := func(refused bool) api.ConfigErrors {
		return doc.Warnings(base, func(view *witness.Config) (out []host.ValidationError) {
			for i, c := range view.Checks {
				r, tried := found[c.Name]
				hasProblem := !r.OK || r.Expiring
				if tried && hasProblem && r.Refused == refused {
					out = append(out, host.ValidationError{
						Path: fmt.Sprintf("checks[%d].settings", i),
						Msg:  fmt.Sprintf("check %q, run by witness %s: %s", c.Name, r.Witness, r.Text),
					})
				}
			}
			return out
		})
	}
	return collect(true), collect(false)
}
