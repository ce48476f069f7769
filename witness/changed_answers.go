package witness

import (
	"slices"

	"quorate/witness/kv"
)

// AnswerMark is as much of a state as ChangedAnswers needs: who keeps it does not keep old keys and clusters in memory.
type AnswerMark struct {
	config      *Config // another one after a snapshot was read, which has no answered
	level, life int
	answered    kv.Map[string, uint64]
	hosts       kv.Map[string, *HostState]
}

// AnswerMark returns the mark of this state.
func (s *State) AnswerMark() AnswerMark {
	return AnswerMark{s.Config, s.Level, s.Life, s.answered, s.hosts}
}

// ChangedAnswers returns the clusters whose DNS answers may differ from those at a mark of the same log, and the hosts
// that are fenced in only one of the two; or all, if anything may differ. Unlike ChangedClusters it leaves out the
// clusters that have only renewed their keys, as each does every few seconds.
func (s *State) ChangedAnswers(since AnswerMark) (clusters []string, hosts []*Host, all bool) {
	if since.config != s.Config || since.level != s.Level || since.life != s.Life {
		return nil, nil, true
	}
	clusters = slices.Collect(kv.Diff(since.answered, s.answered))
	for name := range kv.Diff(since.hosts, s.hosts) {
		if was, _ := since.hosts.Get(name); (was != nil && was.Fenced) == s.Host(name).Fenced {
			continue
		}
		if h := s.HostSpec(name); h != nil {
			hosts = append(hosts, h)
		}
		if ref, ok := s.members[name]; ok {
			clusters = append(clusters, ref.cluster)
		}
	}
	return clusters, hosts, false
}

// answersMove notes that this entry changes what the names of a cluster answer.
func (a *applier) answersMove(cluster string) {
	a.s.DNSIndex = a.e.Index
	if a.s.ConfigVersion != a.e.Index { // else all do
		a.s.answered = a.s.answered.Set(cluster, a.e.Index)
	}
}
