package witness

import (
	"fmt"

	"quorate/witness/cluster/patroni/rules"
)

// patroniLevel is the feature level from which on Patroni's own rules decide what names
// answer, and a race that nobody wins is an event.
const patroniLevel = 2

// race is what Patroni's own rules say of a cluster: who may follow its holder, and what
// each member answers to load balancers. It is read from the keys as Patroni wrote them,
// whenever somebody asks, so that no rule of Patroni becomes part of Apply.
type race struct {
	s *State
	c *Cluster
	p rules.Cluster
}

func (s *State) race(c *Cluster) *race {
	r := &race{s: s, c: c}
	r.p.Set("config", nil) // Patroni's defaults, while there is no such key
	for _, key := range []string{"config", "sync", "history", "failsafe"} {
		if kv := s.KV.Get(c.Spec.Prefix() + key); kv != nil {
			r.p.Set(key, kv.Value)
		}
	}
	for i := range c.Members {
		m := &c.Members[i]
		if kv := s.KV.Get(c.Spec.Prefix() + "members/" + m.Name); kv != nil {
			r.p.Set("members/"+m.Name, kv.Value)
		}
		if p := r.p.Member(m.Name); p != nil && s.Host(m.Host).Fenced {
			p.State = "powered off" // it races no more, and nobody hears its vote
		}
	}
	r.p.Leader, r.p.Lost, r.p.Optime = c.Holder, c.Guard != nil, c.written(s.Now)
	if c.Holder == "" {
		r.p.Leader, r.p.Lost = c.Last, true
	}
	return r
}

// unfit says why a member could not follow if the holder is lost, or "".
func (r *race) unfit(m *Member) string { return r.judge(m, r.p.Unfit) }

// unfitNow says why the holder could not hand over to a member in good order, or "".
func (r *race) unfitNow(m *Member) string { return r.judge(m, r.p.UnfitNow) }

func (r *race) judge(m *Member, rule func(*rules.Member) string) string {
	p := r.p.Member(m.Name)
	switch {
	case m.Host == "":
		return "not declared"
	case r.s.Host(m.Host).Fenced:
		return "its host is fenced"
	case p == nil: // a name that is no text
		return "state unreadable"
	}
	return rule(p)
}

// Unfit says why a member cannot become holder when the present one is lost, or "".
func Unfit(s *State, c *Cluster, m *Member) string { return s.race(c).unfit(m) }

// Leads returns the member that leads a cluster for its clients, or "". A holder whose lease is dead
// is none, except in Patroni's maintenance mode: there it runs on without a lease, and
// nobody else can get the key, so its name must stay.
func (s *State) Leads(c *Cluster) string {
	switch {
	case c.Holder != "" && c.Guard == nil:
		return c.Holder
	case s.Level < patroniLevel || !c.Settings.Pause || c.Quorum != nil:
	case c.Holder != "" && !s.Host(c.HolderHost).Fenced:
		return c.Holder
	case c.Holder == "" && c.Release != nil && c.Release.Grade == GradeUnguarded:
		if spec := c.Spec.Member(c.Last); spec != nil && !s.Host(spec.Host).Fenced {
			return c.Last
		}
	}
	return ""
}

// Standby says whether a whole cluster follows another one: then nobody in it takes writes.
func (s *State) Standby(c *Cluster) bool {
	if s.Level < patroniLevel || c.Quorum != nil {
		return false
	}
	r := s.race(c)
	return r.p.Settings.Standby
}

// Writes returns the member that takes writes, or "": the one that leads, but not that of
// a standby cluster.
func (s *State) Writes(c *Cluster) string {
	if s.Standby(c) {
		return ""
	}
	return s.Leads(c)
}

// Reads says of each member whether it is a replica for load balancers.
func (s *State) Reads(c *Cluster) func(member string) bool {
	if s.Level >= patroniLevel {
		return s.Answers(c, "replica")
	}
	return func(member string) bool {
		m := c.MemberNamed(member)
		return m != nil && m.Role == "replica" && m.Healthy()
	}
}

// Answers says whether Patroni itself would answer a health check of load balancers, such
// as "replica" or "read-only", with 200 on a member. One whose host is fenced has no answer.
func (s *State) Answers(c *Cluster, check string) func(member string) bool {
	r := s.race(c)
	r.p.Leader = s.Leads(c)
	r.p.Lost = r.p.Leader == ""
	return func(member string) bool {
		m := r.p.Member(member)
		if spec := c.Spec.Member(member); spec != nil && s.Host(spec.Host).Fenced {
			return false
		}
		if m == nil { // the holder counts from its grant on, even before its member key is there
			m = &rules.Member{Name: member}
		}
		return r.p.Answers(m, check)
	}
}

// unwon says whether a race for a cluster may end with no winner, which is then recorded.
// Nobody races in Patroni's maintenance mode.
func (s *State) unwon(c *Cluster) bool {
	return s.Level >= patroniLevel && c.Quorum == nil && c.Holder == "" && c.Last != "" && c.Release != nil && !c.Settings.Pause
}

// racers returns the members that may take over from a holder that is gone, and why the
// others may not.
func (v View) racers(c *Cluster) (fit []string, unfit string) {
	race := v.State.race(c)
	for i := range c.Members {
		if race.unfit(&c.Members[i]) == "" {
			fit = append(fit, c.Members[i].Name)
		}
	}
	return fit, v.unfit(c)
}

// written returns the position that a member must have reached to lack nothing that is
// known of. Patroni writes its position once a loop on each member, at different moments:
// while the holder writes on, its last position may be newer than that of any other.
func (c *Cluster) written(now Time) int64 {
	if c.OptimeAt > 0 && c.Holder != "" && c.Guard == nil && now-c.OptimeAt < RenewalLimit(c.Settings) {
		return c.OptimeBefore
	}
	return c.Optime
}

// ruleHandover: is there a member to whom the holder can hand over in good order, or can
// the wanted one take it?
func ruleHandover(s *State, c *Cluster, to string) (bool, Finding) {
	if to == "" {
		best := bestCandidate(s, c)
		if best != "" {
			return true, Finding{Rule: "candidate.exists", Verdict: Yes, Text: best + " can take over from " + c.Holder, Inputs: "best=" + best}
		}
		if ok, f := ruleCandidate(s, c); !ok {
			return false, f
		}
		r := s.race(c)
		var bad []string
		for i := range c.Members {
			if m := &c.Members[i]; m.Name != c.Holder {
				bad = append(bad, m.Name+": "+r.unfitNow(m))
			}
		}
		return false, Finding{Rule: "candidate.exists", Verdict: No, Text: fmt.Sprintf("%s can hand %s over to nobody in good order: %s", c.Holder, c.Name, some(bad, 5))}
	}
	why := ""
	switch m := c.MemberNamed(to); {
	case to == c.Holder:
		why = "it holds the cluster already"
	case m == nil:
		why = "it is not a member that reports"
	default:
		why = s.race(c).unfitNow(m)
	}
	text := to + " is fit to take over"
	if why != "" {
		text = fmt.Sprintf("%s cannot take over: %s", to, why)
	}
	return why == "", Finding{Rule: "switchover.target", Verdict: verdict(why == ""), Text: text}
}

// bestCandidate returns the member that a switchover goes to: the one that Patroni's tags
// prefer, and of those the one with the least lag.
func bestCandidate(s *State, c *Cluster) string {
	r := s.race(c)
	best, first, least := "", int64(0), int64(0)
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Holder || r.unfitNow(m) != "" {
			continue
		}
		p := r.p.Member(m.Name)
		priority, lag := p.Tags.Priority(p.Version), c.Lag(m)
		if best == "" || priority > first || priority == first && lag < least {
			best, first, least = m.Name, priority, lag
		}
	}
	return best
}
