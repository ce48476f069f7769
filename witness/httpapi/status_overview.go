package httpapi

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/condition"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/member"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// Overview is the first screen, as far as its reader may see it.
type Overview struct {
	api.Meta
	Health    health.Health  `json:"health" doc:"the headline: the worst of the witnesses and the clusters"`
	Witnesses health.Health  `json:"witnesses" doc:"how protected the witnesses themselves are"`
	Words     map[string]int `json:"words" doc:"how many clusters are how protected, whatever q and word are"`
	Leader    string         `json:"leader,omitempty"`
	Members   []NodeMember   `json:"members"`
	Trips     []Trip         `json:"trips" doc:"one for each pair of living witnesses that has measured it; for those who may read everything"`

	Attention      []api.Condition `json:"attention" doc:"the worst 20 of GET /v1/conditions, the worst first"`
	AttentionTotal int             `json:"attention_total"`
	Alerts         []OpenAlert     `json:"alerts" doc:"at most 20; first those that nobody sees to"`
	AlertsTotal    int             `json:"alerts_total"`
	Gates          []Gate          `json:"gates" doc:"all that waits for an approval"`
	Running        []Activity      `json:"running" doc:"at most 20 plans, drills, failovers and switchovers that are under way"`
	RunningTotal   int             `json:"running_total"`

	Total    int       `json:"total" doc:"of the services that q and word let through"`
	Services []Service `json:"services" doc:"the worst first, then by name"`
}

// Trip is the round-trip time between two witnesses.
type Trip struct {
	From string  `json:"from"`
	To   string  `json:"to"`
	RTT  float64 `json:"rtt" doc:"seconds: the shortest of the last half minute, whoever measured it, to two digits and no finer than 0.1 ms"`
}

// Service is a cluster on one line.
type Service struct {
	Name    string         `json:"name"`
	Kind    string         `json:"kind"`
	Tier    string         `json:"tier,omitempty"`
	Holder  string         `json:"holder,omitempty"`
	Word    health.Word    `json:"word" enum:"protected,partial,unfenced,unprotected,switchover,suspect,failover,down" doc:"how protected it is now"`
	Why     string         `json:"why" doc:"the reason in one sentence"`
	Outlook health.Outlook `json:"scenarios,omitzero" doc:"while it runs: whether its failover would be automatic in each scenario"`
	RTO     float64        `json:"rto,omitempty" doc:"seconds that its tier allows a failover to take"`
	RPO     *float64       `json:"rpo,omitempty" doc:"seconds of writes that its tier allows a failover to lose; 0 allows no loss"`
	Drill   *LastDrill     `json:"drill,omitempty" doc:"the last that was held; one that has passed and measured nothing hides none that has measured"`
}

// LastDrill is what a drill has measured. Of several clusters it has the worst.
type LastDrill struct {
	Name      string    `json:"name"`
	Execution uint64    `json:"execution,omitempty" doc:"while that is kept"`
	Time      time.Time `json:"time" doc:"when it began"`
	Result    string    `json:"result" enum:"passed,not-measured,failed,aborted" doc:"passed means that the objectives of that time were measured and met"`
	RTO       *float64  `json:"rto,omitempty" doc:"seconds for which a client could not write; absent if none has looked"`
	RPO       *float64  `json:"rpo,omitempty" doc:"seconds of writes that were lost; absent if nobody has counted"`
}

type overviewInput struct {
	Q      string   `query:"q" maxLength:"63" doc:"only services that have this in their name, in upper or lower case"`
	Word   []string `query:"word" enum:"protected,partial,unfenced,unprotected,switchover,suspect,failover,down" doc:"only services with such a word of health"`
	Offset int      `query:"offset" minimum:"0" doc:"leave so many services out; their order changes with their health, so GET /v1/clusters is for reading all"`
	Limit  int      `query:"limit" minimum:"1" maximum:"1000" doc:"most services in the answer; 50 without it"`
	ReadInput
}

// maxListed bounds the lists of an overview that grow with trouble.
const maxListed = 20

func (a *API) overview(ctx context.Context, s *witness.State, in *overviewInput) (Overview, error) {
	n, sees, all := a.b.Node(), a.sees(ctx, s), a.survey(ctx, in.Consistent)
	v := a.view(all.state)
	out := Overview{Meta: a.meta(v.State), Witnesses: v.Witnesses(), Words: map[string]int{}, Leader: n.Leader, Members: list(n.Members), Trips: []Trip{}}
	out.Witnesses.Do = health.ForAppliances(out.Witnesses.Do, member.Appliances(n.Members))
	healths, conditions := all.healths, all.conditions
	if sees("", "") {
		out.Trips = trips(n.Members)
	} else {
		healths = only(healths, func(h health.Health) bool { return sees(h.Cluster, "") })
		conditions = only(conditions, func(c *alert.Condition) bool { return visible(c, sees) })
		conditions = worstFirst(conditions, condition.Room(n.Name, a.room(ctx, sees)))
	}
	out.Health = health.Headline(out.Witnesses, healths)
	out.Attention, out.AttentionTotal = []api.Condition{}, len(conditions)
	for _, c := range conditions[:min(len(conditions), maxListed)] {
		out.Attention = append(out.Attention, apiconv.Condition(*c))
	}
	out.Alerts, out.AlertsTotal = openAlerts(v.State, sees)
	out.Gates = gates(ctx, v, sees)
	out.Running, out.RunningTotal = running(v.State, all.changing, sees)

	out.Services = []Service{}
	part, limit := strings.ToLower(in.Q), cmp.Or(in.Limit, 50)
	for _, h := range healths {
		out.Words[string(h.Word)]++
		if !among(in.Word, h.Word) || part != "" && !strings.Contains(strings.ToLower(h.Cluster), part) {
			continue
		}
		if out.Total++; out.Total <= in.Offset || len(out.Services) == limit {
			continue
		}
		if h.Cause == health.CauseCutOff {
			h = v.Health(h.Cluster)
		}
		out.Services = append(out.Services, service(v.State, h, all.drills[h.Cluster], sees))
	}
	return out, nil
}

// only returns a new list of some items.
func only[T any](all []T, wanted func(T) bool) []T {
	out := make([]T, 0, len(all))
	for i := range all {
		if wanted(all[i]) {
			out = append(out, all[i])
		}
	}
	return out
}

func service(s *witness.State, h health.Health, last *drill.Result, sees func(cluster, host string) bool) Service {
	c := s.Cluster(h.Cluster)
	aim := s.Config.Objectives(c.Spec)
	out := Service{Name: c.Name, Kind: c.Spec.Kind, Tier: c.Spec.Tier, Holder: c.Holder, Word: h.Word, Why: h.Why, RTO: seconds(aim.RTO)}
	if aim.RPO != nil {
		out.RPO = new(seconds(*aim.RPO))
	}
	out.Outlook = h.Outlook
	if last == nil || !sees("", "") && !seesAll(sees, last.Clusters) {
		return out
	}
	out.Drill = &LastDrill{Name: last.Drill, Time: apiconv.Time(last.Wall), Result: last.Verdict}
	if s.Execution(last.ID) != nil {
		out.Drill.Execution = last.ID
	}
	if last.Measured {
		out.Drill.RTO = new(seconds(last.RecoveryTime))
	}
	if last.Counted {
		out.Drill.RPO = new(seconds(last.LostTime))
	}
	return out
}

// trips are rounded, or each new measurement would be a change.
func trips(members []NodeMember) []Trip {
	out := []Trip{}
	for i, from := range members {
		for _, to := range members[i+1:] {
			there, back := from.Trips[to.Name], to.Trips[from.Name]
			rtt, step := min(cmp.Or(there, back), cmp.Or(back, there)), 100*time.Microsecond
			for rtt >= 100*step {
				step *= 10
			}
			if rtt > 0 && from.Alive && to.Alive {
				out = append(out, Trip{from.Name, to.Name, max(rtt.Round(step), step).Seconds()})
			}
		}
	}
	return out
}
