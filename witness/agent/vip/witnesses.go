package vip

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

const (
	// pollInterval is the pause between two requests for evidence.
	pollInterval = 500 * time.Millisecond
	// queryTimeout limits a request for evidence. A later response would hardly extend a claim.
	queryTimeout = 2 * time.Second
)

// clusterBody has the fields of GET /v1/clusters/{name} and of its overview that a claim depends
// on.
type clusterBody struct {
	api.Meta
	Cluster struct {
		api.Cluster
		Kind         string            `json:"kind"`
		PendingFence *api.PendingFence `json:"pending_fence"`
		Policy       struct {
			Members []memberSpec `json:"members"`
		} `json:"policy"`
	} `json:"cluster"`
	Lease *api.PrimaryLease `json:"lease"`
}

type memberSpec struct {
	Name   string `json:"name"`
	NodeID uint32 `json:"node_id"`
}

// getCluster reads a cluster. suffix follows the cluster's name in the URL. For a long poll, wait
// is the time that the suffix tells the witness to wait.
func getCluster(
	ctx context.Context, witnesses *client.Client, name, suffix string, wait time.Duration,
) (body clusterBody, err error) {
	ctx, cancel := context.WithTimeout(ctx, wait+queryTimeout)
	defer cancel()
	raw, err := witnesses.DoHedged(ctx, http.MethodGet, "/v1/clusters/"+url.PathEscape(name)+suffix, nil, wait)
	if err == nil {
		err = json.Unmarshal(escape.JSONStrings(raw), &body)
	}
	if err == nil && body.Cluster.Name != name {
		err = fmt.Errorf("the response does not mention the cluster %s", name)
	}
	return body, err
}

// findMember returns the configuration of a member, or nil.
func (b *clusterBody) findMember(name string) *memberSpec {
	members := b.Cluster.Policy.Members
	if i := slices.IndexFunc(members, func(m memberSpec) bool { return m.Name == name }); i >= 0 {
		return &members[i]
	}
	return nil
}

// findMismatch returns a problem if an entry of virtual_ips, which implies the given kind of
// cluster, does not match the configuration of the witnesses.
func (b *clusterBody) findMismatch(config Config, kind string) Problem {
	const impact = "the virtual IP cannot follow the primary, because agent.yaml does not match the cluster. Cluster "
	if b.Cluster.Kind != kind {
		fix := "Add the cluster to `leases` in agent.yaml"
		switch b.Cluster.Kind {
		case "patroni":
			fix = "Add a `patroni` section to the cluster's entry under `virtual_ips` in agent.yaml"
		case "corosync":
			fix = "Remove the `patroni` section from the cluster's entry under `virtual_ips` in agent.yaml"
		}
		return Problem{Message: impact + config.Cluster + " has `kind: " + b.Cluster.Kind + "`. " + fix}
	}
	if len(b.Cluster.Policy.Members) > 0 && b.findMember(config.Member) == nil {
		return Problem{Message: impact + config.Cluster + " has no member " + config.Member +
			". Correct `member` in agent.yaml"}
	}
	return Problem{}
}

// lowestVotingMember returns the member with the lowest node ID among those that have the vote of
// the witnesses, or "" if there is none.
func (b *clusterBody) lowestVotingMember() string {
	var lowest memberSpec
	for name := range strings.SplitSeq(b.Cluster.Primary, ",") {
		if m := b.findMember(name); m != nil && (lowest.Name == "" || m.NodeID < lowest.NodeID) {
			lowest = *m
		}
	}
	return lowest.Name
}

func newWitnessProblem(err error) Problem {
	return newProblem("the witnesses cannot be queried, so the virtual IP may not follow a failover. Check that they "+
		"are reachable. If they are, check the cluster's name in agent.yaml, and that the agent's account has the "+
		"role `viewer`", err)
}

// startPolling calls poll in a new goroutine until ctx is done, with a pause after each call.
func startPolling(ctx context.Context, poll func(context.Context)) {
	go panics.Loop(ctx, func() {
		poll(ctx)
		for retry.Sleep(ctx, pollInterval) {
			poll(ctx)
		}
	})
}
