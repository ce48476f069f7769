package memberconfig

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

// sendTimeout limits the delivery of one report to one witness.
const sendTimeout = 5 * time.Second

// Reporter periodically sends the configuration of one member to every witness. Each witness
// therefore has the reports when it becomes the Raft leader.
type Reporter struct {
	Config        *Config
	Cluster, Host string
	// Witnesses has one client for each witness, by the URL of the witness.
	Witnesses map[string]*client.Client
	Log       *slog.Logger

	// lastErrors has the last error of each operation, so that an error is logged only once.
	lastErrors map[string]string
}

// Run sends a report at the interval [api.MemberReportInterval] until ctx ends.
func (r *Reporter) Run(ctx context.Context) {
	r.lastErrors = map[string]string{}
	for ctx.Err() == nil {
		next := time.Now().Add(api.MemberReportInterval)
		_ = panics.Catch(func() { r.collectAndSend(ctx) }) // After a panic, the next report tries again.
		retry.Sleep(ctx, time.Until(next))
	}
}

func (r *Reporter) collectAndSend(ctx context.Context) {
	report, err := r.Config.Collect(ctx, r.Host, r.Cluster)
	r.logNewError(ctx, "cannot check for configuration drift in some or all of this host's settings", err)
	urls := textutil.SortedKeys(r.Witnesses)
	errs := make([]error, len(urls))
	var group panics.Group
	for i, url := range urls {
		group.Go(func() { errs[i] = r.sendReport(ctx, r.Witnesses[url], report) })
	}
	group.Wait()
	for i, url := range urls {
		r.logNewError(ctx, "cannot send the drift report to "+url+". The agent keeps trying", errs[i])
	}
}

// sendReport sends a report to one witness. The sources rarely change, so they are included only if
// the witness does not have them yet.
func (r *Reporter) sendReport(ctx context.Context, witness *client.Client, report api.MemberConfigReport) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	path := "/v1/clusters/" + r.Cluster + "/member-config"
	withoutSources := report
	withoutSources.Sources = nil
	raw, err := witness.DoSequential(ctx, http.MethodPost, path, encodeJSON(withoutSources))
	if err != nil {
		return err
	}
	var response api.MemberConfigResponse
	if err := json.Unmarshal(raw, &response); err != nil || !response.NeedsSources {
		return err
	}
	_, err = witness.DoSequential(ctx, http.MethodPost, path, encodeJSON(report))
	return err
}

// logNewError logs err with a message, unless the same error was last logged with that message.
func (r *Reporter) logNewError(ctx context.Context, message string, err error) {
	if err == nil || ctx.Err() != nil {
		delete(r.lastErrors, message)
		return
	}
	if r.lastErrors[message] != err.Error() {
		r.lastErrors[message] = err.Error()
		r.Log.Warn(message, "err", err)
	}
}
