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

// DrillBody is one declared drill.
type DrillBody struct {
	Name     string           `json:"name"`
	Kind     string           `json:"kind"`
	Clusters []string         `json:"clusters"`
	Every    string           `json:"every,omitempty" doc:"absent if it is only run by hand"`
	From     time.Time        `json:"from,omitzero" doc:"from when its next date is; absent if it has none"`
	Until    time.Time        `json:"until,omitzero" doc:"after when that is missed"`
	Held     string           `json:"held,omitempty" doc:"why it could not begin when its date came"`
	Running  uint64           `json:"running,omitempty" doc:"its execution, while it runs"`
	Last     *api.DrillResult `json:"last,omitempty"`
}

// DrillsBody are all drills that the reader may see.
type DrillsBody struct {
	api.Meta
	Drills []DrillBody `json:"drills"`
}

// DrillHistoryBody is what came of drills.
type DrillHistoryBody struct {
	api.Meta
	Results   []*api.DrillResult `json:"results" doc:"the oldest first"`
	Drills    []api.DrillSummary `json:"drills"`
	Year      int                `json:"year" doc:"that not_tested is about"`
	NotTested []string           `json:"not_tested"`
}

// DrillOrderBody says who wants something of a drill.
type DrillOrderBody struct {
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason string `json:"reason" doc:"why, for the record"`
}

// DrillSkipBody says who leaves which date out.
type DrillSkipBody struct {
	DrillOrderBody
	From time.Time `json:"from,omitzero" doc:"the date that is meant; without it, whichever is next"`
}

// Recorded answers what has made an entry.
type Recorded struct {
	api.Meta
	ID uint64 `json:"id" doc:"log index of the entry; of a drill that begins, its execution"`
}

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
	Body DrillOrderBody
}

func (in *drillInput) needs(s *witness.State) access.Permission {
	if spec := s.Config.Drill(in.Drill); spec != nil && spec.Kind == drill.WitnessLoss {
		return access.MayWitnesses
	}
	return access.MaySwitch
}

type skipInput struct {
	DrillPath
	Body DrillSkipBody
}

type drillHistoryInput struct {
	ReadInput
	Drill string `query:"drill" maxLength:"63" doc:"only this one"`
	Year  int    `query:"year" minimum:"0" maximum:"9999" doc:"only this one, in UTC"`
}

func (a *API) listDrills(ctx context.Context, s *witness.State, _ *ReadInput) (DrillsBody, error) {
	out, sees, last := DrillsBody{Drills: []DrillBody{}}, a.sees(ctx, s), map[string]*drill.Result{}
	for _, r := range s.Diary.Results("") {
		last[r.Drill] = r
	}
	for _, spec := range s.Config.Drills {
		t := cmp.Or(s.Diary.Date(spec.Name), &drill.Date{})
		d := DrillBody{Name: spec.Name, Kind: spec.Kind, Clusters: list(spec.Clusters(s.Config.Recovery())), Every: spec.Every, From: apiconv.Time(t.From), Until: apiconv.Time(t.Until), Held: t.Held, Last: apiconv.DrillResult(last[spec.Name])}
		if run := s.Diary.Running; run != nil && run.Drill == spec.Name {
			d.Running = run.Execution
		}
		if sees(spec.Cluster, "") {
			out.Drills = append(out.Drills, d)
		}
	}
	if run := s.Diary.Running; run != nil && s.Config.Drill(run.Drill) == nil { // declared no more, and still to be aborted
		if e := s.Execution(run.Execution); e != nil && seesAll(sees, e.Clusters()) && (len(e.Aims) > 0 || sees("", "")) {
			out.Drills = append(out.Drills, DrillBody{Name: run.Drill, Kind: run.Kind, Clusters: list(e.Clusters()), Running: e.ID, Last: apiconv.DrillResult(last[run.Drill])})
		}
	}
	return out, nil
}

func (a *API) drillHistory(_ context.Context, s *witness.State, in *drillHistoryInput) (DrillHistoryBody, error) {
	results := s.Diary.Results(in.Drill)
	out := DrillHistoryBody{Drills: []api.DrillSummary{}, Year: cmp.Or(in.Year, time.Now().UTC().Year())}
	if in.Drill != "" && len(results) == 0 && s.Config.Drill(in.Drill) == nil {
		return out, errorf(entry.CodeNotFound, "there is no drill %q; `witnessctl drill list` shows them", in.Drill)
	}
	if in.Year != 0 {
		results = report.InYear(results, in.Year)
	}
	out.Results = apiconv.Each(results, apiconv.DrillResult)
	for _, d := range report.Summaries(s, results) {
		if in.Drill == "" || d.Drill == in.Drill {
			out.Drills = append(out.Drills, api.DrillSummary{Drill: d.Drill, Kind: d.Kind, Trend: apiconv.DrillTrend(d.Trend)})
		}
	}
	out.NotTested = list(report.NotTested(s, report.InYear(s.Diary.Results(""), out.Year)))
	return out, nil
}

func (a *API) runDrill(ctx context.Context, in *drillInput) (Recorded, error) {
	s, err := a.read(ctx, true)
	if err != nil {
		return Recorded{}, err
	}
	who, person := attribution(ctx, in.Body.By, in.Body.Reason)
	begin, refused := a.view(s).Drills(a.plans(s)).Compose(in.Drill, who)
	if refused != nil {
		return Recorded{}, refused
	}
	begin.Start.Execution.For = person
	begin.Start.Execution.Credential = callerOf(ctx).credential
	if err := a.mayExecute(ctx, s, &begin.Start.Execution); err != nil {
		return Recorded{}, err
	}
	res, err := a.propose(ctx, begin)
	if entry.ErrorCode(err) == entry.CodeNoQuorum && !notProposed(err) { // libraries repeat a 503 by themselves
		err = errorf(entry.CodeInDoubt, "it may have begun, and no majority of the witnesses says whether: see `witnessctl drill list`")
	}
	return Recorded{ID: res.ID}, err
}

func (a *API) skipDrill(ctx context.Context, in *skipInput) (Recorded, error) {
	res, err := a.propose(ctx, drill.Skip{Drill: in.Drill, From: apiconv.UnixMilli(in.Body.From), By: sign(ctx, in.Body.By, in.Body.Reason).by, Reason: in.Body.Reason})
	return Recorded{ID: res.ID}, err
}
