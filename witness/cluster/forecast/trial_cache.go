package forecast

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

const (
	// maxCachedTrials limits the memory of a TrialCache, which starts again when it is full.
	maxCachedTrials = 4096
	// signalMemory is how long the failover rules remember that a host was unreachable.
	signalMemory = 15 * time.Second
)

// TrialCache lets similar clusters share their trials. A trial takes several milliseconds, which is
// too long for every failure of a thousand clusters. The zero value is ready to use, and safe for
// concurrent use. A cache may be used for any number of views.
//
// The key is a profile: everything about the cluster and the failure that the decision rules read,
// without names and replication positions. A cluster in an unusual state has no profile, and gets
// its own trial.
//
// Invariant: equal profiles lead to equal trials. A decision rule that reads a new fact requires an
// addition to the profile. TestSharedTrialsMatchOwnTrials checks the invariant.
type TrialCache struct {
	mu     sync.Mutex
	trials map[string]sharedTrial
}

// sharedTrial is a cached trial. It has either failed over, or was blocked by unconfirmed fencing.
type sharedTrial struct {
	trialResult
	successors []int // successors holds indexes into the configured members.
}

// Len returns the number of cached trials.
func (k *TrialCache) Len() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.trials)
}

func (k *TrialCache) lookUp(key string) (shared sharedTrial, found bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	shared, found = k.trials[key]
	return shared, found
}

func (k *TrialCache) store(key string, shared sharedTrial) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.trials == nil || len(k.trials) >= maxCachedTrials {
		k.trials = map[string]sharedTrial{}
	}
	k.trials[key] = shared
}

// runOrReuseTrial sets the result and the successors of a new trial. The trial's simulated state
// must not be used afterwards. If something other than unconfirmed fencing blocks the failover, the
// function returns that reason.
func (p *Predictor) runOrReuseTrial(t *trial) (blocker string) {
	members := p.cluster.Spec.Members
	key := p.trialKey(t)
	if key != "" {
		if shared, found := p.trials.lookUp(key); found {
			t.trialResult = shared.trialResult
			for _, i := range shared.successors {
				t.successors = append(t.successors, members[i].Name)
			}
			return ""
		}
	}
	t.run()
	if t.outcome == Down && t.verdict.DecisiveRule != "fence.device" {
		// Any other reason may contain names, so it cannot be shared.
		if reason := t.describeBlocker(); reason != t.describeUnconfirmedFencing() {
			p.hasOwnTrial = true
			return reason
		}
	}
	shared := sharedTrial{trialResult: t.trialResult}
	for i := range members {
		if slices.Contains(t.successors, members[i].Name) {
			shared.successors = append(shared.successors, i)
		}
	}
	if key != "" && len(shared.successors) == len(t.successors) {
		p.trials.store(key, shared)
	} else {
		p.hasOwnTrial = true
	}
	return ""
}

// trialKey returns the profile of the cluster and of the trial's failure, or "" if the trial must
// not be shared.
func (p *Predictor) trialKey(t *trial) string {
	if p.trials == nil || p.currentProfile() == "" {
		return ""
	}
	f := &t.failure
	survivors := f.SurvivingWitnesses(p.view.Presence)
	key := fmt.Appendln(append(make([]byte, 0, 128), *p.profile...), len(survivors), len(p.view.Alive),
		len(f.Witnesses) > 0)
	for _, m := range p.cluster.Spec.Members {
		if !f.LosesHost(m.Host) {
			key = append(key, "-\n"...)
			continue
		}
		level, canPowerOff := t.survivingFenceLevel(m.Host)
		key = fmt.Appendln(key, m.Host == f.Host, slices.Contains(f.Isolated, m.Host), canPowerOff, level,
			p.view.DetectionTime(m.Host), t.powerOffDuration(m.Host))
	}
	return string(key)
}

// currentProfile returns the result of buildProfile, which is computed only once.
func (p *Predictor) currentProfile() string {
	if p.profile == nil {
		p.profile = new(p.buildProfile())
	}
	return *p.profile
}

// buildProfile returns a hash of the facts that do not depend on the failure, or "" if the cluster
// is in an unusual state.
func (p *Predictor) buildProfile() string {
	c := p.cluster
	isRunning := p.health.Status.OK() || p.health.Status == health.Unprotected
	hasUnfinishedFailover := len(c.FormerPrimaries)+len(c.FencedPrimaries) > 0 || c.CurrentTransition() != nil
	if !isRunning || hasUnfinishedFailover || len(c.Members) > len(c.Spec.Members) {
		return ""
	}
	// Removing the names, instead of listing the policies, includes policies that are added later.
	policies := *c.Spec
	policies.Name = ""
	policies.PatroniSpec = cluster.PatroniSpec{}
	policies.CorosyncClusterName = ""
	policies.Zone = ""
	policies.Tier = ""
	policies.PreferredSite = ""
	policies.SRVService = ""
	policies.SentinelName = ""
	policies.ServiceAddresses = nil
	policies.DependsOn = nil
	policies.Members = nil
	profile := fmt.Appendln(make([]byte, 0, 1024), policies, c.Settings, p.leaseTTL(c.PrimaryLease), len(p.view.Voters),
		len(p.view.Unresponsive), p.health.Cause)
	for _, e := range p.currentEvidence() {
		profile = fmt.Appendln(profile, e.Kind, e.Available, len(e.UnreachedStandbys))
	}
	isUsual := true
	for i := 0; isUsual && i < len(c.Spec.Members); i++ {
		profile, isUsual = p.appendHostProfile(profile, c.Spec.Members[i].Host)
		if isUsual && c.Traits().SinglePrimary {
			profile = p.appendMemberProfile(profile, c.Spec.Members[i].Name)
		}
	}
	if isUsual {
		profile, isUsual = p.model.appendProfile(p, profile)
	}
	if !isUsual {
		return ""
	}
	hash := sha256.Sum256(profile)
	return string(hash[:])
}

// appendMemberProfile appends whether a member is the primary, and whether it could be promoted.
func (p *Predictor) appendMemberProfile(profile []byte, name string) []byte {
	c := p.cluster
	refusingRule := ""
	if refusal := p.view.State.CheckPromotion(c, name); refusal != nil {
		refusingRule = refusal.Rule
	}
	m := c.MemberNamed(name)
	return fmt.Appendln(profile, name == c.Primary, m != nil && m.Healthy(),
		slices.Contains(p.eligibleMembers(), name), refusingRule)
}

// appendHostProfile appends the signals about a host and the rules for its power-off. It reports
// false if the host is fenced, unreachable, disconnected or rejected, or has reached its fence limit.
func (p *Predictor) appendHostProfile(profile []byte, name string) ([]byte, bool) {
	s, c := p.view.State, p.cluster
	state := s.Host(name)
	if state.Fenced || s.PendingPowerOff(name) != nil || p.view.Clusters().Hosts().IsHostDisconnected(name) {
		return nil, false
	}
	// The limit may or may not end during a trial, depending on the times of the earlier power-offs.
	if isWithinRate, _ := cluster.CheckFenceRate(&s.Registry, p.view.Now, name, false); !isWithinRate {
		return nil, false
	}
	sinceReturn := signalMemory
	hasSession := false
	for _, signal := range state.Signals {
		switch {
		case signal.Kind == host.SignalSession:
			hasSession = true
		case signal.Down && p.view.Now.Sub(signal.At) <= signalMemory:
			return nil, false
		case !signal.Down:
			sinceReturn = min(sinceReturn, p.ageUpTo(signal.Since, signalMemory))
		}
	}
	// The rules for a shared host read the state of its other clusters. The trial is then shared
	// only among those clusters, and only in the same state.
	for other := range s.MembersOnHost(name) {
		if other.Name != c.Name {
			profile = fmt.Appendf(profile, "%s %d %p\n", name, s.Index, s)
			break
		}
	}
	hasDevice, _ := s.CheckHasDevice(name)
	isRightHost, _ := s.CheckPrimaryAddress(name)
	profile = fmt.Appendln(profile, sinceReturn, hasSession, hasDevice, isRightHost,
		s.IsFencingTested(name), len(p.view.Clusters().Hosts().AvailableFencers(name)) > 0)
	if spec := s.HostSpec(name); spec != nil {
		for _, level := range spec.FenceLevels() {
			profile = fmt.Appendln(profile, s.IsLevelTested(spec, level))
		}
	}
	return profile, true
}

// ageUpTo returns the time since an event in whole seconds, but at most limit.
func (p *Predictor) ageUpTo(event entry.Time, limit time.Duration) time.Duration {
	return min(p.view.Now.Sub(event), limit).Truncate(time.Second)
}
