package witness

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Health says how protected a cluster, or the witnesses, are now: one word, one
// sentence why, and what ends it. [View.Health] and [View.Witnesses] are the only
// places that judge it; status, lists, metrics, DNS and exit codes repeat the word.
type Health struct {
	Word    Word     `json:"word" enum:"protected,unfenced,unprotected,switchover,suspect,failover,down" doc:"how protected it is now, in one word"`
	Cause   string   `json:"cause" doc:"stable id of the reason; witnessctl explain says more"`
	Cluster string   `json:"cluster,omitempty" doc:"that it is about; absent for the witnesses"`
	Why     string   `json:"why" doc:"the reason in one sentence"`
	Do      []Remedy `json:"do,omitempty" doc:"what ends it, step by step; absent where nobody has to do anything"`
}

// Word is how protected something is.
type Word string

// The words, the best first.
const (
	Protected   Word = "protected"   // it runs, and the next failure is survived without a person
	Unfenced    Word = "unfenced"    // it runs and fails over by its lease alone, as declared
	Unprotected Word = "unprotected" // it runs, and the next failure needs a person
	Switchover  Word = "switchover"  // it moves to another member in good order
	Suspect     Word = "suspect"     // there is a sign that it is lost, and nothing is decided yet
	Failover    Word = "failover"    // it is lost, and the witnesses replace it
	Down        Word = "down"        // it is lost, and needs a person
)

var words = []Word{Protected, Unfenced, Unprotected, Switchover, Suspect, Failover, Down}

// Rank orders the words: 0 is protected, the highest is down.
func (w Word) Rank() int { return slices.Index(words, w) }

// OK says whether nobody needs to look: all is as declared.
func (w Word) OK() bool { return w == Protected || w == Unfenced }

// The causes of a word.
const (
	CauseReady       = "ready"
	CauseUnfenced    = "unfenced"
	CauseNoSpare     = "no-spare"
	CausePaused      = "paused"
	CauseNoCandidate = "no-candidate"
	CauseNoDevice    = "no-device"
	CauseNoPath      = "no-path"
	CauseWrongDevice = "wrong-device"
	CauseUnchecked   = "unchecked"
	CauseFenceLimit  = "fence-limit"
	CauseNoVote      = "no-vote"
	CauseSwitchover  = "switchover"
	CauseCutOff      = "cut-off"
	CauseSilent      = "silent"
	CauseUnwell      = "unwell"
	CauseUnstable    = "unstable"
	CauseFencing     = "fencing"
	CauseElecting    = "electing"
	CauseMoving      = "moving"
	CauseNeverHeld   = "never-held"
	CauseNoSuccessor = "no-successor"
	CauseUnproven    = "unproven"
	CauseHeld        = "held"
	CauseNoQuorum    = "no-quorum"
)

// HealthCause describes a cause for people.
type HealthCause struct {
	ID   string
	Word Word
	What string // what it means
	Do   string // what ends it, if somebody has to do something
}

// HealthCauses is the table of all causes, the best first; each has one word.
var HealthCauses = []HealthCause{
	{CauseReady, Protected, "the next failure is survived: whoever is lost is powered off, and another takes over", ""},
	{CauseUnfenced, Unfenced, "`fencing: none` (corosync: `off`): nothing proves a lost holder off; its lease, or Pacemaker, decides alone", ""},
	{CauseNoSpare, Unprotected, "one more lost witness stops all decisions", "bring the lost witness back, or `witnessctl member replace`"},
	{CausePaused, Unprotected, "Patroni is in maintenance mode: it does not fail over", "`patronictl resume`"},
	{CauseNoCandidate, Unprotected, "no member could take over", "start one, or power its host on: `witnessctl fence on HOST`"},
	{CauseNoDevice, Unprotected, "the holder's host has no fence device: only a person could prove it off", "declare one"},
	{CauseNoPath, Unprotected, "no living witness could power the holder's host off: its devices do not answer or refuse, or the last attempt failed", "`witnessctl fence test HOST` says what is wrong"},
	{CauseWrongDevice, Unprotected, "a fence device says that the holder's host is off while it is alive: it switches something else, so nothing could prove the host off", "declare the right outlet, or the right BMC"},
	{CauseUnchecked, Unprotected, "no witness has looked at the fence devices of the holder's host yet", "wait a moment, or `witnessctl fence test HOST`"},
	{CauseFenceLimit, Unprotected, "too many power-offs lately, or too many hosts are off: the next one would be held", "`witnessctl fence on HOST`, or wait"},
	{CauseNoVote, Unprotected, "a corosync cluster has no vote of the quorum device, or would lose its quorum with one more node", "start the missing node, and corosync-qdevice there"},
	{CauseSwitchover, Switchover, "the cluster moves to another member in good order", ""},
	{CauseCutOff, Suspect, "the witness that answers has no contact with a majority, and knows nothing newer", "ask another witness"},
	{CauseSilent, Suspect, "the holder misses its renewal, or does not answer", ""},
	{CauseUnwell, Suspect, "the holder says itself that its database does not run", "look at its log if it lasts"},
	{CauseUnstable, Suspect, "the nodes of a corosync cluster do not agree yet who is with whom", ""},
	{CauseFencing, Failover, "the holder's lease is dead, and its host is being powered off", ""},
	{CauseElecting, Failover, "the old holder is released, and another member takes over", ""},
	{CauseMoving, Failover, "the vote of a corosync cluster goes to another partition", ""},
	{CauseNeverHeld, Down, "no member has asked for the cluster yet", "start Patroni with the witnesses as its `etcd3: hosts:`"},
	{CauseNoSuccessor, Down, "nobody holds the cluster, and nobody takes over", "start a member, or power its host on: `witnessctl fence on HOST`"},
	{CauseUnproven, Down, "the old holder's host could not be proven off, so nobody else is granted", "mend its device, or see that it is off and `witnessctl fence confirm-off HOST`"},
	{CauseHeld, Down, "a rule holds the failover", "`witnessctl cluster explain CLUSTER` names the rule"},
	{CauseNoQuorum, Down, "the witnesses have no majority: nothing is decided", "bring the lost witnesses back"},
}

func health(cluster, cause, do, format string, args ...any) Health {
	i := slices.IndexFunc(HealthCauses, func(c HealthCause) bool { return c.ID == cause })
	return Health{Word: HealthCauses[i].Word, Cause: cause, Cluster: cluster, Do: remedy(do), Why: fmt.Sprintf(format, args...)}
}

// Witnesses says how protected the witnesses themselves are.
func (v View) Witnesses() Health {
	silent, impaired := v.lame()
	voters, alive := len(v.Voters), len(v.Voters)-len(silent)-len(impaired)
	spare := alive - (voters/2 + 1)
	switch {
	case v.Lost > 0:
		// One that was put back runs and is reached: nobody would guess why it makes no majority.
		back := slices.DeleteFunc(impaired, func(i Impairment) bool { return i.Cause != ImpairedRolledBack })
		h := health("", CauseNoQuorum, "ask the other witnesses; if none has a majority, start those that are away, or look at the network between them",
			"%s has had no contact to a majority of the %d witnesses for %s, so nothing is decided here%s", v.self(), voters, span(v.Lost), reasons(back))
		if len(back) > 0 {
			h.Do = back[0].Do()
		}
		return h
	case spare < 0:
		h := health("", CauseNoQuorum, "", "only %s, which is no majority%s", reliable(alive, voters, impaired), reasons(impaired))
		h.Do = wayBack(silent, impaired)
		return h
	case spare == 0:
		h := health("", CauseNoSpare, "", "%s: %s%s", either(len(impaired) > 0, "no other witness may fail", "one more failure stops all decisions"), reliable(alive, voters, impaired), reasons(impaired))
		h.Do = append(wayBack(silent, impaired), v.promotions()...)
		if len(h.Do) == 0 {
			h.Do = []Remedy{{Text: "take another witness in; this prints what to run on it:", Run: "witnessctl member invite"}}
		}
		return h
	}
	return health("", CauseReady, "", "%s, %d more may fail%s", reliable(alive, voters, impaired), spare, reasons(impaired))
}

// promotions gives those a vote that are members and have none.
func (v View) promotions() []Remedy {
	var out []Remedy
	for _, w := range v.Guests {
		if v.State.Removed(w) == 0 {
			out = append(out, Promotion(w))
		}
	}
	return out
}

// self is the name of the witness that looks.
func (v View) self() string {
	if len(v.Alive) == 0 {
		return "this witness"
	}
	return v.Alive[0]
}

// span words an age; a very long one means never.
func span(d time.Duration) string {
	switch {
	case d > maxWait:
		return "as long as it runs"
	case d < time.Minute:
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

// Headline is the worst of the witnesses and the clusters.
func Headline(witnesses Health, clusters []Health) Health {
	worst, more := witnesses, 0
	for _, h := range clusters {
		switch {
		case h.Word.Rank() > worst.Word.Rank():
			worst, more = h, 0
		case h.Word == worst.Word:
			more++
		}
	}
	switch {
	case worst.Word == Protected && len(clusters) > 0:
		worst.Why += fmt.Sprintf("; all clusters (%d) are protected", len(clusters))
	case more > 0 && worst.Word != Protected:
		worst.Why += fmt.Sprintf(" (and %d more: `witnessctl cluster list`)", more)
	}
	return worst
}

// Health says how protected a cluster is now, from all that is known.
func (v View) Health(cluster string) Health {
	c := v.State.Cluster(cluster)
	if c == nil {
		return health(cluster, CauseNeverHeld, "", "there is no cluster %q", cluster)
	}
	if v.Lost > 0 { // as it was: who lives is not known any more
		v.Alive = append(slices.Clone(v.Alive), v.Voters...)
	}
	h := v.known(c)
	if v.Lost > 0 {
		return health(cluster, CauseCutOff, "ask another witness", "%s knows nothing newer than %s; then it was %s: %s", v.self(), span(v.Lost), h.Word, h.Why)
	}
	if h.Word == Down || h.Word == Unprotected {
		h.Do = append(h.Do, WayOut(v, cluster).Do...)
	}
	if h.Word == Down {
		for id := range v.State.open.All() {
			if r := v.State.Request(id); r.Status == StatusApproval && v.State.members[r.Host].cluster == cluster {
				h.Do = SecondPerson(id)
				h.Why += fmt.Sprintf("; request %d of %s, %s of %s, waits for a second person", id, r.By, r.Kind, r.Host)
				break
			}
		}
	}
	return h
}

// known judges a cluster by the state, as if that were the present one.
func (v View) known(c *Cluster) Health {
	switch {
	case c.Quorum != nil:
		return v.quorumHealth(c)
	case c.Holder == "":
		return v.vacantHealth(c)
	case c.Guard != nil:
		return v.guardHealth(c)
	}
	if h, sign := v.signs(c); sign {
		return h
	}
	return v.nextFailure(c)
}

// vacantHealth is for a cluster that nobody holds.
func (v View) vacantHealth(c *Cluster) Health {
	if c.Last == "" && c.Epoch == 0 {
		return health(c.Name, CauseNeverHeld, "start Patroni with the witnesses as its `etcd3: hosts:`", "nobody has held %s yet; the first member to ask is granted", c.Name)
	}
	fit, unfit := v.racers(c)
	since, how := c.Settle, "restored"
	if c.Release != nil {
		since, how = c.Release.At, string(c.Release.Grade)
	}
	switch {
	case len(fit) == 0:
		return health(c.Name, CauseNoSuccessor, "", "nobody holds %s, and no member can take over: %s", c.Name, unfit)
	case v.Now-since > electTime(c):
		return health(c.Name, CauseNoSuccessor, "look at the log of Patroni there", "nobody has taken %s over for %s, though %s could", c.Name, span(v.Now-since), strings.Join(fit, " and "))
	}
	return health(c.Name, CauseElecting, "", "%s is released (%s); %s can take over, and asks for the leader key of %s", orName(c.Last, "its last holder"), how, strings.Join(fit, " or "), c.Name)
}

// electTime is how long healthy members may take to take over: each looks once a
// loop_wait, and a lease lasts a ttl.
func electTime(c *Cluster) Time {
	return RenewalLimit(c.Settings) + Time(min(max(c.Settings.TTL, 30), 3600))*time.Second
}

// tries says whether the holder's host may still be proven off without a person:
// by a witness that has not tried yet, or by time.
func (v View) tries(c *Cluster) bool {
	byTime := c.Spec.OnUnproven == UnprovenReleaseAfter && !c.Settings.Pause && !c.Settings.Failsafe
	return c.Guard.Attempts == 0 || byTime || c.Guard.Attempts < len(v.Alive) && len(v.able(c.Guard.Host)) > 0
}

// guardHealth is for a holder whose lease is dead.
func (v View) guardHealth(c *Cluster) Health {
	g, ver := c.Guard, Judge(v, c.Name)
	why := ver.Sentence
	switch ver.Decisive {
	case "fence.pending", "guard.fence", "fence.unproven":
		if v.tries(c) {
			if g.Attempts > 0 {
				why = fmt.Sprintf("%s is not proven off after %s (%s); the next witness tries", g.Host, Count(g.Attempts, "attempt"), g.LastWhy)
			}
			return health(c.Name, CauseFencing, "", "%s", why)
		}
		return health(c.Name, CauseUnproven, "", "%s, the host of %s, is not proven off after %s, so nobody else is granted %s: %s", g.Host, c.Holder, Count(g.Attempts, "attempt"), c.Name, g.LastWhy)
	case "unproven.policy", settleRule:
		return health(c.Name, CauseFencing, "", "%s", why)
	case "fence.device":
		return health(c.Name, CauseUnproven, "", "%s", why)
	case "patroni.managed":
		if silent, _, _ := ruleReach(v, g.Host, 0); v.State.Leads(c) == c.Holder && !silent {
			return health(c.Name, CausePaused, "if its Patroni does not run, start it there: `systemctl restart patroni`",
				"%s is in Patroni's maintenance mode (pause), and the lease of %s has ended: its PostgreSQL runs on there, as far as is known, and nobody else gets the key", c.Name, c.Holder)
		}
		return health(c.Name, CauseHeld, "", "%s", why)
	case "candidate.exists", grantableRule, "fence.blast-radius":
		return health(c.Name, CauseNoSuccessor, "", "%s", why)
	}
	return health(c.Name, CauseHeld, "", "%s", why)
}

// signs looks for signs that a holder with a live lease is lost, and for whoever
// replaces it already.
func (v View) signs(c *Cluster) (Health, bool) {
	host := c.HolderHost
	for id := range v.State.waiting.All() {
		if a := v.State.Action(id); a.Host == host && a.Kind == ActionFenceOff && host != "" {
			return health(c.Name, CauseFencing, "", "%s, on which %s holds %s, is being powered off: %s", host, c.Holder, c.Name, a.Why), true
		}
	}
	var signs []string
	if c.Overdue != nil {
		signs = append(signs, fmt.Sprintf("it misses its renewal (%s)", c.Overdue.Detail))
	}
	if silent, _, _ := ruleReach(v, host, c.HolderSince); silent && host != "" {
		signs = append(signs, strings.Join(silentTo(v.State, v.Now, host, c.HolderSince), " and ")+" cannot connect to "+host)
	}
	if lost, _ := ruleSession(v, host); lost && host != "" {
		signs = append(signs, host+" keeps no connection to the witnesses")
	}
	m := c.MemberNamed(c.Holder)
	run := c.Current()
	switch {
	case run != nil && run.Kind == RunSwitchover || c.Switch != "":
		to := "another member"
		if run != nil && run.To != "" {
			to = run.To
		}
		return health(c.Name, CauseSwitchover, "", "%s moves from %s to %s", c.Name, c.Holder, to), true
	case len(signs) > 0:
		return health(c.Name, CauseSilent, "", "%s holds %s with a live lease and may be gone: %s", c.Holder, c.Name, strings.Join(signs, "; ")), true
	case m != nil && !m.Healthy():
		return health(c.Name, CauseUnwell, "look at the log of Patroni on "+orName(m.Host, m.Name), "%s holds %s and says of its database: %s", c.Holder, c.Name, m.State), true
	}
	return Health{}, false
}

// nextFailure asks what would happen if a healthy holder were lost now.
func (v View) nextFailure(c *Cluster) Health {
	s, host := v.State, c.HolderHost
	device, noDevice := ruleDevice(s, host)
	blast, tooMany := ruleBlast(s, c, host, true)
	rate, tooOften := ruleRate(s, v.Now, host, false)
	candidate, _ := ruleCandidate(s, c)
	switch {
	case c.Settings.Pause:
		return health(c.Name, CausePaused, "", "%s is in Patroni's maintenance mode (pause): it does not fail over", c.Name)
	case !candidate:
		return health(c.Name, CauseNoCandidate, "", "no member could take over from %s: %s", c.Holder, v.unfit(c))
	case !c.Spec.Guarded():
		return health(c.Name, CauseUnfenced, "", "%s holds %s; fencing is none, so its lease ends as in etcd and nothing is powered off", c.Holder, c.Name)
	case !device:
		return health(c.Name, CauseNoDevice, "declare a fence device for "+orName(host, c.Holder), "%s", noDevice.Text)
	case len(s.pathWitnesses(host)) == 0:
		return health(c.Name, CauseUnchecked, "witnessctl fence test "+host, "no witness has looked at the fence devices of %s yet", host)
	case len(v.able(host)) == 0 && len(s.Misled(host)) > 0:
		h := health(c.Name, CauseWrongDevice, "", "%s, on which %s holds %s, could not be proven off: %s", host, c.Holder, c.Name, v.brokenPaths(host))
		h.Do = RightDevice(host, s.Misled(host)...)
		return h
	case len(v.able(host)) == 0:
		return health(c.Name, CauseNoPath, "witnessctl fence test "+host, "no living witness could power %s off, on which %s holds %s: %s", host, c.Holder, c.Name, v.brokenPaths(host))
	case !blast:
		return health(c.Name, CauseFenceLimit, "", "%s would not be powered off: %s", host, tooMany.Text)
	case !rate:
		return health(c.Name, CauseFenceLimit, "wait, or raise fence_limit", "%s would not be powered off: %s", host, tooOften.Text)
	}
	return health(c.Name, CauseReady, "", "%s holds %s; if it is lost, %s is powered off and another member takes over", c.Holder, c.Name, host)
}

// able returns the living witnesses that could power a host off now, as far as is
// known.
func (v View) able(host string) []string {
	return slices.DeleteFunc(v.State.Fencers(host), func(w string) bool { return !slices.Contains(v.Able(), w) })
}

// brokenPaths says why no living witness can use a device of a host.
func (v View) brokenPaths(host string) string {
	s := v.State
	var out []string
	for _, t := range s.Misled(host) {
		out = append(out, fmt.Sprintf("%s is not its device (%s)", t.Device, t.Wrong))
	}
	for _, p := range s.Host(host).Paths {
		if !p.Ready {
			out = append(out, fmt.Sprintf("%s from %s (%s)", p.Device, p.Witness, p.Detail))
		}
	}
	could := s.Fencers(host)
	for _, w := range could {
		if i := v.impairment(w); i != nil {
			return w + " could, and " + i.Why
		}
	}
	if len(could) > 0 {
		return strings.Join(could, " and ") + " could, and does not answer"
	}
	return some(out, 3)
}

// unfit says why nobody but the holder could take over.
func (v View) unfit(c *Cluster) string {
	var out []string
	race := v.State.race(c)
	for _, spec := range c.Spec.Members {
		if m := c.MemberNamed(spec.Name); spec.Name == c.Holder {
			continue
		} else if m == nil {
			out = append(out, spec.Name+": "+either(v.State.Host(spec.Host).Fenced, "its host is fenced", "does not report"))
		} else if why := race.unfit(m); why != "" {
			out = append(out, m.Name+": "+why)
		}
	}
	if len(out) == 0 {
		return "it has no other member"
	}
	return some(out, 5)
}
