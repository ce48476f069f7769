package httpapi

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/recovery/report"
)

// DrillPath is the path parameter that names a drill, which is a scheduled test of recovery.
type DrillPath struct {
	Drill string `path:"drill" maxLength:"63"`
}

// accessTarget returns the cluster of the drill. A drill of a plan or of the witnesses has no
// cluster, so it requires a role without a scope.
func (in *DrillPath) accessTarget(s *witness.State) access.Target {
	return access.Target{Cluster: cmp.Or(s.Config.Drill(in.Drill), &drill.Spec{}).Cluster}
}

type drillInput struct {
	DrillPath
	Body api.DrillRequest
}

// requiredPermission returns the permission to run the drill. A drill that simulates the loss of a
// witness requires the permission to manage witnesses.
func (in *drillInput) requiredPermission(s *witness.State) access.Permission {
	if spec := s.Config.Drill(in.Drill); spec != nil && spec.Kind == drill.KindWitnessLoss {
		return access.PermissionWitnesses
	}
	return access.PermissionSwitchover
}

type skipInput struct {
	DrillPath
	Body api.DrillSkipRequest
}

type drillHistoryInput struct {
	ReadInput
	Drill string `query:"drill" maxLength:"63" doc:"only results of this drill"`
	Year  int    `query:"year" minimum:"0" maximum:"9999" doc:"only results from the given year, in UTC"`
}

// listDrills returns the drills that the caller may read, with their next time window and their
// last result.
func (a *API) listDrills(ctx context.Context, s *witness.State, _ *ReadInput) (api.DrillsBody, error) {
	out := api.DrillsBody{Drills: []api.DrillView{}}
	canRead := a.newReadFilter(ctx, s)
	last := map[string]*drill.Result{}
	for _, r := range s.Drills.Results("") {
		last[r.Drill] = r
	}
	for _, spec := range s.Config.Drills {
		next := cmp.Or(s.Drills.NextOccurrence(spec.Name), &drill.Occurrence{})
		d := api.DrillView{
			Name:          spec.Name,
			Kind:          spec.Kind,
			Clusters:      cloneNonNil(spec.SelectedClusters(s.Config)),
			Interval:      spec.Interval,
			From:          apiconv.Time(next.From),
			Until:         apiconv.Time(next.Until),
			BlockedReason: next.BlockedReason,
			LastResult:    apiconv.DrillResult(last[spec.Name]),
		}
		if run := s.Drills.Running; run != nil && run.Drill == spec.Name {
			d.Running = run.Execution
		}
		// A network drill also tests the clusters that share a host with its own cluster.
		if r := last[spec.Name]; r != nil && !canReadAllClusters(canRead, r.Clusters) {
			d.LastResult = nil
		}
		if canRead(spec.Cluster, "") {
			out.Drills = append(out.Drills, d)
		}
	}
	// A running drill that is no longer configured stays in the list, so that it can still be
	// aborted.
	run := s.Drills.Running
	if run == nil || s.Config.Drill(run.Drill) != nil {
		return out, nil
	}
	e := s.Execution(run.Execution)
	if e == nil || !canReadAllClusters(canRead, e.Clusters()) {
		return out, nil
	}
	if len(e.Targets) > 0 || canRead("", "") {
		out.Drills = append(out.Drills, api.DrillView{
			Name:       run.Drill,
			Kind:       run.Kind,
			Clusters:   cloneNonNil(e.Clusters()),
			Running:    e.ID,
			LastResult: apiconv.DrillResult(last[run.Drill]),
		})
	}
	return out, nil
}

// drillHistory returns the results and trends of one drill or of all drills, optionally for one
// year. It also lists what no drill has tested in that year, or in the current year.
func (a *API) drillHistory(_ context.Context, s *witness.State, in *drillHistoryInput) (api.DrillHistoryBody, error) {
	results := s.Drills.Results(in.Drill)
	out := api.DrillHistoryBody{Drills: []api.DrillSummary{}, Year: in.Year}
	if in.Year == 0 {
		out.Year = time.Now().UTC().Year()
	}
	if in.Drill != "" && len(results) == 0 && s.Config.Drill(in.Drill) == nil {
		return out, errorf(entry.CodeNotFound, "there is no drill %q. List the drills with `witnessctl drill list`",
			in.Drill)
	}
	if in.Year != 0 {
		results = report.ResultsInYear(results, in.Year)
	}
	out.Results = apiconv.Slice(results, apiconv.DrillResult)
	for _, d := range report.Summaries(s, results) {
		if in.Drill == "" || d.Drill == in.Drill {
			out.Drills = append(out.Drills, api.DrillSummary{
				Drill: d.Drill,
				Kind:  d.Kind,
				Trend: apiconv.DrillTrend(d.Trend),
			})
		}
	}
	out.NotTested = cloneNonNil(report.NotTested(s, report.ResultsInYear(s.Drills.Results(""), out.Year)))
	return out, nil
}

// runDrill starts a drill now, if nothing blocks it and the caller has the permissions for all of
// its steps.
func (a *API) runDrill(ctx context.Context, in *drillInput) (api.CommitResponse, error) {
	s, err := a.readState(ctx, true)
	if err != nil {
		return api.CommitResponse{}, err
	}
	who, person := resolveAttribution(ctx, in.Body.By, in.Body.Reason)
	begin, refused := a.viewOf(s).Drills(a.recoveryView(s)).BuildStart(in.Drill, who)
	if refused != nil {
		return api.CommitResponse{}, refused
	}
	begin.Start.Execution.OnBehalfOf = person
	begin.Start.Execution.Credential = callerOf(ctx).credential
	if err := a.checkExecutionPermissions(ctx, s, &begin.Start.Execution); err != nil {
		return api.CommitResponse{}, err
	}
	res, err := a.propose(ctx, begin)
	// HTTP libraries retry a 503 automatically, which could start the drill twice.
	if entry.ErrorCode(err) == entry.CodeNoQuorum && !wasNotProposed(err) {
		err = errorf(entry.CodeInDoubt,
			"the drill may have started, but no quorum of witnesses confirmed it. Check `witnessctl drill list`")
	}
	return api.CommitResponse{ID: res.ID}, err
}

// skipDrill skips a scheduled run of a drill.
func (a *API) skipDrill(ctx context.Context, in *skipInput) (api.CommitResponse, error) {
	res, err := a.propose(ctx, drill.Skip{
		Drill:       in.Drill,
		ScheduledAt: apiconv.UnixMilli(in.Body.ScheduledAt),
		By:          resolveAuthor(ctx, in.Body.By, in.Body.Reason).by,
		Reason:      in.Body.Reason,
	})
	return api.CommitResponse{ID: res.ID}, err
}
