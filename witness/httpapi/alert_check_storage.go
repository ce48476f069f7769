package httpapi

import (
	"context"
	"slices"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

type reportStorageInput struct {
	Name string `path:"name" maxLength:"63" doc:"name of the check"`
	Body api.StorageReport
}

func (in *reportStorageInput) accessTarget(*witness.State) access.Target {
	return access.Target{Host: in.Body.Host}
}

// reportStorage passes an agent's report about a GlusterFS volume or a Ceph cluster to this
// witness's checker. The report is not written to the Raft log.
func (a *API) reportStorage(ctx context.Context, in *reportStorageInput) (api.StorageReportResponse, error) {
	s := a.backend.State()
	check := s.Config.StorageCheck(in.Name)
	if check == nil || check.Driver != in.Body.Driver || !slices.Contains(check.StorageHosts(), in.Body.Host) {
		return api.StorageReportResponse{}, errorf(entry.CodeNotFound, "cannot accept the storage report. "+
			"The %s check %q either does not exist or does not list host %q. "+
			"Correct the check, or `storage_checks` in agent.yaml",
			in.Body.Driver, in.Name, in.Body.Host)
	}
	if err := checkNotOtherHost(ctx, s, in.Body.Host); err != nil {
		return api.StorageReportResponse{}, err
	}
	a.opts.Checker.RecordStorageReport(in.Name, in.Body)
	return api.StorageReportResponse{Meta: a.metaOf(s), Interval: check.EffectiveInterval().Seconds()}, nil
}
