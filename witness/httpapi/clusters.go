package httpapi

import (
	"context"

	"github.com/danielgtaylor/huma/v2"

	"quorate/witness"
	"quorate/witness/cluster/report"
)

type clusterInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of the cluster"`
	ReadInput
}

func (in *clusterInput) name() string { return in.Cluster }

type clusterList struct {
	Meta
	Clusters []ClusterView `json:"clusters"`
}

type clusterBody struct {
	Meta
	Cluster ClusterView `json:"cluster"`
}

// Explanation is why a cluster is as it is, and why nothing else happens.
type Explanation struct {
	Meta
	Cluster  string            `json:"cluster"`
	Sentence string            `json:"sentence" doc:"the outcome in one sentence"`
	Decisive string            `json:"decisive" doc:"the rule that settled it"`
	Findings []witness.Finding `json:"findings" doc:"all rules that were evaluated"`
	Plan     *witness.Plan     `json:"plan,omitempty" doc:"what the leader decides from here"`
	Missing  []string          `json:"missing,omitempty" doc:"members that could not take over, each with the reason"`
	Do       []witness.Remedy  `json:"do,omitempty" doc:"what a person has to do; nothing if it goes on by itself"`
}

// History is what happened to a cluster.
type History struct {
	Meta
	Cluster string          `json:"cluster"`
	Now     witness.Time    `json:"now" doc:"nanoseconds since the first entry of the log, as the times of the phases"`
	Runs    []report.Record `json:"runs" doc:"newest last; times of phases are nanoseconds, wall is Unix milliseconds; docs/durations.md has the meaning of each phase"`
	Removed *Removed        `json:"removed,omitempty" doc:"it is declared no more"`
}

// Removed says how a cluster was taken away whose history is kept.
type Removed struct {
	By    string `json:"by,omitempty"`
	Wall  int64  `json:"wall,omitempty" doc:"Unix milliseconds"`
	Epoch uint64 `json:"epoch" doc:"the last one; a later declaration goes on from it"`
}

func noCluster(s *witness.State, name string) error {
	if s.Retired(name) != nil {
		return errorf(witness.CodeNotFound, "cluster %q is declared no more; `witnessctl cluster history %s` has its past", name, name)
	}
	return errorf(witness.CodeNotFound, "there is no cluster %q; `witnessctl cluster list` shows them", name)
}

func (a *API) routeClusters(h huma.API) {
	register(a, h, huma.Operation{OperationID: "list-clusters", Method: "GET", Path: "/v1/clusters", Summary: "All clusters with their holders", Tags: []string{"clusters"}},
		func(ctx context.Context, in *ReadInput) (*answer[clusterList], error) {
			s, err := a.read(ctx, in.Consistent)
			if err != nil {
				return nil, err
			}
			v := a.view(s)
			out := clusterList{Meta: a.meta(s), Clusters: []ClusterView{}}
			sees := a.sees(ctx, s)
			for name, c := range s.Clusters() {
				if sees(name, "") {
					out.Clusters = append(out.Clusters, viewCluster(v, c))
				}
			}
			return &answer[clusterList]{out}, nil
		}, nil)
	register(a, h, huma.Operation{OperationID: "get-cluster", Method: "GET", Path: "/v1/clusters/{cluster}", Summary: "One cluster", Tags: []string{"clusters"}},
		func(ctx context.Context, in *clusterInput) (*answer[clusterBody], error) {
			s, c, err := a.cluster(ctx, in)
			if err != nil {
				return nil, err
			}
			return &answer[clusterBody]{clusterBody{a.meta(s), viewCluster(a.view(s), c)}}, nil
		}, (*clusterInput).name)
	register(a, h, huma.Operation{OperationID: "explain-cluster", Method: "GET", Path: "/v1/clusters/{cluster}/explain", Summary: "Why a cluster is as it is: every rule with its inputs", Tags: []string{"clusters"}},
		func(ctx context.Context, in *clusterInput) (*answer[Explanation], error) {
			s, c, err := a.cluster(ctx, in)
			if err != nil {
				return nil, err
			}
			v := a.view(s)
			ver, way, h := witness.Judge(v, c.Name), witness.WayOut(v, c.Name), v.Health(c.Name)
			if !h.Word.OK() {
				way = witness.Way{Do: h.Do}
			}
			out := Explanation{Meta: a.meta(s), Cluster: c.Name, Sentence: ver.Sentence, Decisive: ver.Decisive, Findings: ver.Findings, Missing: way.Missing, Do: way.Do}
			if ver.Plan != nil {
				plan := *ver.Plan
				plan.Rules = nil // they are the findings
				out.Plan = &plan
			}
			if out.ReadOnly {
				out.Sentence = "without contact to a quorum for " + ago(a.b.Node().Contact) + ", this witness knows only: " + out.Sentence
			}
			return &answer[Explanation]{out}, nil
		}, (*clusterInput).name)
	register(a, h, huma.Operation{OperationID: "cluster-history", Method: "GET", Path: "/v1/clusters/{cluster}/history", Summary: "The failovers and switchovers of a cluster with their phases", Tags: []string{"clusters"}},
		func(ctx context.Context, in *clusterInput) (*answer[History], error) {
			s, err := a.read(ctx, in.Consistent)
			if err != nil {
				return nil, err
			}
			out := History{Meta: a.meta(s), Cluster: in.Cluster, Now: s.Elapsed()}
			if c, old := s.Cluster(in.Cluster), s.Retired(in.Cluster); c != nil {
				out.Runs = report.Records(c.Runs)
			} else if old != nil {
				out.Runs = report.Records(old.Runs)
				out.Removed = &Removed{By: old.By, Wall: old.Wall, Epoch: old.Epoch}
			} else {
				return nil, noCluster(s, in.Cluster)
			}
			return &answer[History]{out}, nil
		}, (*clusterInput).name)
}

// cluster returns the cluster that a read is about.
func (a *API) cluster(ctx context.Context, in *clusterInput) (*witness.State, *witness.Cluster, error) {
	s, err := a.read(ctx, in.Consistent)
	if err != nil {
		return nil, nil, err
	}
	c := s.Cluster(in.Cluster)
	if c == nil {
		return nil, nil, noCluster(s, in.Cluster)
	}
	return s, c, nil
}

// view returns what a decision on s would be made from now.
func (a *API) view(s *witness.State) witness.View {
	v := a.b.View()
	v.State = s
	v.Now = max(v.Now, s.Now)
	n := a.b.Node()
	v.Lost = n.Lost()
	return v
}
