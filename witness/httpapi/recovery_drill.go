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

// DrillPath names a drill.
type DrillPath struct {
	Drill string `path:"drill" maxLength:"63"`
}

// target is its cluster; a drill of a plan or of the witnesses is for those whose role is for everything.
func (in *DrillPath) target(s *witness.State) access.Target {
	return access.Target{Cluster: cmp.Or(s.Config.Drill(in.Drill), &drill.Spec{}).Cluster}
}

type drillInput struct {
	DrillPath
	Body api.DrillRequest
}

func (in *drillInput) needs(s *witness.State) access.Permission {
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
	Year  int    `query:"year" minimum:"0" maximum:"9999" doc:"only results from this year, in UTC"`
}

func (a *API) listDrills(ctx context.Context, s *witness.State, _ *ReadInput) (api.DrillsBody, error) {
	out, sees, last := api.DrillsBody{Drills: []api.DrillView{}}, a.sees(ctx, s), map[string]*drill.Result{}
	for _, r := range s.Drills.Results("") {
		last[r.Drill] = r
	}
	for _, spec := range s.Config.Drills {
		t := cmp.Or(s.Drills.NextOccurrence(spec.Name), &drill.Occurrence{})
		d := api.DrillView{Name: spec.Name, Kind: spec.Kind, Clusters: list(spec.Clusters(s.Config.RecoveryConfig())), Interval: spec.Interval, From: apiconv.Time(t.From), Until: apiconv.Time(t.Until), BlockedReason: t.BlockedReason, LastResult: apiconv.DrillResult(last[spec.Name])}
		if run := s.Drills.Running; run != nil && run.Drill == spec.Name {
			d.Running = run.Execution
		}
		if sees(spec.Cluster, "") {
			out.Drills = append(out.Drills, d)
		}
	}
	if run := s.Drills.Running; run != nil && s.Config.Drill(run.Drill) == nil { // declared no more, and still to be aborted
		if e := s.Execution(run.Execution); e != nil && seesAll(sees, e.Clusters()) && (len(e.Targets) > 0 || sees("", "")) {
			out.Drills = append(out.Drills, api.DrillView{Name: run.Drill, Kind: run.Kind, Clusters: list(e.Clusters()), Running: e.ID, LastResult: apiconv.DrillResult(last[run.Drill])})
		}
	}
	return out, nil
}

func (a *API) drillHistory(_ context.Context, s *witness.State, in *drillHistoryInput) (api.DrillHistoryBody, error) {
	results := s.Drills.Results(in.Drill)
	out := api.DrillHistoryBody{Drills: []api.DrillSummary{}, Year: cmp.Or(in.Year, time.Now().UTC().Year())}
	if in.Drill != "" && len(results) == 0 && s.Config.Drill(in.Drill) == nil {
		return out, errorf(entry.CodeNotFound, "there is no drill %q. List the drills with `witnessctl drill list`", in.Drill)
	}
	if in.Year != 0 {
		results = report.ResultsInYear(results, in.Year)
	}
	out.Results = apiconv.Slice(results, apiconv.DrillResult)
	for _, d := range report.Summaries(s, results) {
		if in.Drill == "" || d.Drill == in.Drill {
			out.Drills = append(out.Drills, api.DrillSummary{Drill: d.Drill, Kind: d.Kind, Trend: apiconv.DrillTrend(d.Trend)})
		}
	}
	out.NotTested = list(report.NotTested(s, report.ResultsInYear(s.Drills.Results(""), out.Year)))
	return out, nil
}

func (a *API) runDrill(ctx context.Context, in *drillInput) (api.CommitResponse, error) {
	s, err := a.read(ctx, true)
	if err != nil {
		return api.CommitResponse{}, err
	}
	who, person := attribution(ctx, in.Body.By, in.Body.Reason)
	begin, refused := a.view(s).Drills(a.plans(s)).BuildStart(in.Drill, who)
	if refused != nil {
		return api.CommitResponse{}, refused
	}
	begin.Start.Execution.OnBehalfOf = person
	begin.Start.Execution.Credential = callerOf(ctx).credential
	if err := a.mayExecute(ctx, s, &begin.Start.Execution); err != nil {
		return api.CommitResponse{}, err
	}
	res, err := a.propose(ctx, begin)
	if entry.ErrorCode(err) == entry.CodeNoQuorum && !notProposed(err) { // libraries repeat a 503 by themselves
		err = errorf(entry.CodeInDoubt, "the drill may have started, but no quorum of witnesses confirmed it. Check `witnessctl drill list`")
	}
	return api.CommitResponse{ID: res.ID}, err
}

func (a *API) skipDrill(ctx context.Context, in *skipInput) (api.CommitResponse, error) {
	res, err := a.propose(ctx, drill.Skip{Drill: in.Drill, ScheduledAt: apiconv.UnixMilli(in.Body.ScheduledAt), By: sign(ctx, in.Body.By, in.Body.Reason).by, Reason: in.Body.Reason})
	return api.CommitResponse{ID: res.ID}, err
}
