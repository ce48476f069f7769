package vip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/agent/vip/core"
	"github.com/quorate/quorate/witness/client"
)

// hedgeDelay is how long a read waits for one witness before it also queries the next.
const hedgeDelay = 200 * time.Millisecond

// corosyncTimeout exceeds the default sync_timeout of the quorum device. corosync accepts no client
// while it waits for that device, and logs an error for each client that gives up.
const corosyncTimeout = 35 * time.Second

// corosyncSource polls the witnesses and the local corosync. A long poll would gain little, because
// a node waits for several seconds before it takes the addresses.
type corosyncSource struct {
	config    Config
	witnesses *client.Client
	changed   signal

	mu                           sync.Mutex
	state                        *core.Corosync
	witnessProblem, localProblem Problem
}

func newCorosyncSource(config Config, witnesses leaseclient.Config, changed signal) (*corosyncSource, error) {
	options := client.Options{HedgeDelay: hedgeDelay, KeepAlive: true}
	witnessClient, err := client.New(witnesses.Witnesses, witnesses.Identity, options)
	state := core.NewCorosync(findInheritedClaim(config.Addresses))
	return &corosyncSource{config: config, witnesses: witnessClient, changed: changed, state: state}, err
}

// findInheritedClaim returns when the addresses expire that the previous agent has left, or 0. That
// agent's claim lasts longer, because the kernel rounds a lifetime up by less than
// core.KernelDelay.
func findInheritedClaim(addresses []string) (until time.Duration) {
	now := selffence.Now()
	for _, text := range addresses {
		if found, err := locateAddress(netip.MustParseAddr(text)); err == nil && found.lifetime > 0 {
			until = max(until, now+found.lifetime)
		}
	}
	return until
}

func (s *corosyncSource) start(ctx context.Context) {
	startPolling(ctx, s.pollWitnesses)
	startPolling(ctx, s.pollCorosync)
}

func (s *corosyncSource) claim(now time.Duration) core.Claim {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Claim(now)
}

func (s *corosyncSource) problem() Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.witnessProblem, s.localProblem)
}

func (s *corosyncSource) pollWitnesses(ctx context.Context) {
	sent := selffence.Now()
	body, err := getCluster(ctx, s.witnesses, s.config.Cluster, "?consistent=true", 0)
	defer s.changed.send()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.witnessProblem = newWitnessProblem(err)
		return
	}
	s.witnessProblem = body.findMismatch(s.config, "corosync")
	s.state.HandleWitnesses(selffence.Now(), core.Choice{
		Sent:     sent,
		IsChosen: s.witnessProblem == Problem{} && body.lowestVotingMember() == s.config.Member,
		Version:  strconv.FormatUint(body.Cluster.Epoch, 10),
	})
}

func (s *corosyncSource) pollCorosync(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, corosyncTimeout)
	defer cancel()
	sent := selffence.Now()
	// The program also exits with an error if the node is merely not quorate.
	output, runErr := exec.CommandContext(ctx, "corosync-quorumtool", "-s", "-i").CombinedOutput()
	choice, err := parseQuorumStatus(string(output))
	defer s.changed.send()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.localProblem = newProblem("this node cannot take over the virtual IP, because corosync does not respond. "+
			"Check the output of `corosync-quorumtool -s`", errors.Join(runErr, err))
		return
	}
	s.localProblem = Problem{}
	choice.Sent = sent
	s.state.HandleLocal(selffence.Now(), choice)
}

// parseQuorumStatus reads the output of `corosync-quorumtool -s -i`. The node is chosen if it is
// quorate and has the lowest node ID of its membership.
func parseQuorumStatus(output string) (core.Choice, error) {
	header, table, _ := strings.Cut(output, "Nodeid")
	values := map[string]string{}
	for line := range strings.Lines(header) {
		key, value, _ := strings.Cut(line, ":")
		values[key] = strings.TrimSpace(value)
	}
	var lowest uint64
	for line := range strings.Lines(table) {
		first, _, _ := strings.Cut(strings.TrimSpace(line), " ")
		// The node ID 0 stands for the quorum device.
		if id, err := strconv.ParseUint(first, 10, 32); err == nil && id != 0 {
			lowest = min(id, cmp.Or(lowest, id))
		}
	}
	if lowest == 0 || values["Ring ID"] == "" {
		return core.Choice{}, fmt.Errorf("the output of corosync-quorumtool lacks the node list or the ring ID: "+
			"%.200q", output)
	}
	isLowest := values["Node ID"] == strconv.FormatUint(lowest, 10)
	return core.Choice{IsChosen: isLowest && values["Quorate"] == "Yes", Version: values["Ring ID"]}, nil
}
