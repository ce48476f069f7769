package patroni

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"quorate/witness/cluster"
	"quorate/witness/entry"
	"quorate/witness/health"
	"quorate/witness/host"
	"quorate/witness/words"
)

// Judge has the rules for each state of a holder's life; docs/DESIGN.md draws them.
func (Kind) Judge(j *cluster.Judge) {
	switch c := j.Cluster; {
	case c.Holder == "":
		judgeVacant(j)
	case !c.Guarded():
		j.Find("policy.fencing", health.No, "", "")
		j.Settle("policy.fencing", "%s holds %s; fencing is none, so its lease ends as in etcd and nothing is powered off", c.Holder, c.Name)
	case c.PendingFence != nil:
		judgePendingFence(j)
	default:
		judgeLiving(j)
	}
}

// Dirty is so while a race may end without a winner, or a witness misses a host.
func (Kind) Dirty(s *cluster.Registry, c *cluster.Cluster) bool {
	down := func(sig host.Signal) bool { return sig.Down }
	return unwon(s, c) && c.DryRunEntry == 0 ||
		slices.ContainsFunc(c.Spec.Members, func(m cluster.MemberSpec) bool { return slices.ContainsFunc(s.Host(m.Host).Signals, down) })
}

// Resting is so while the holder is being powered off, or only its lease can decide.
func (Kind) Resting(v cluster.View, c *cluster.Cluster) bool {
	switch {
	case c.Holder == "":
		return false
	case c.PendingFence != nil:
		return c.PendingFence.Action != ""
	}
	return c.Spec.Fast != cluster.FastOn && c.Spec.Fast != cluster.FastObserve || len(v.State.SilentTo(v.Now, c.HolderHost, c.HolderSince)) == 0
}

// judgeVacant powers nobody off. It only notices a race that nobody wins, and records that once.
func judgeVacant(j *cluster.Judge) {
	c := j.Cluster
	if c.Last == "" || c.Release == nil {
		text := "nobody has held " + c.Name + " yet; the first member to ask is granted"
		j.Find("holder.present", health.No, fmt.Sprintf("epoch=%d", c.Epoch), text)
		j.Settle("holder.present", "%s", text)
		return
	}
	fit, unfit := racers(j.View, c)
	race := "its healthy members race for the leader key"
	if j.View.State.Level >= entry.PatroniLevel {
		race = words.Either(len(fit) > 0, strings.Join(fit, " and ")+" may take the leader key, by Patroni's rules", "by Patroni's rules nobody may take the leader key: "+unfit)
	}
	text := fmt.Sprintf("%s is released from %s (%s); %s", c.Last, c.Name, c.Release.Grade, race)
	j.Find("holder.present", health.No, fmt.Sprintf("epoch=%d", c.Epoch), text)
	j.Settle("holder.present", "%s", text)
	if !unwon(j.View.State, c) || j.View.Now-c.Release.At < electTime(c) {
		return
	}
	j.Find("race.won", health.No, fmt.Sprintf("fit=%s since=%s", strings.Join(fit, ","), words.Span(j.View.Now-c.Release.At)), "nobody has taken the leader key in the time that a race takes")
	j.Settle("race.won", "nobody has taken %s over since %s was released (%s): %s", c.Name, c.Last, c.Release.Grade, words.Either(len(fit) > 0,
		strings.Join(fit, " and ")+" could, and the log of Patroni there says why not", unfit))
	if c.DryRunEntry == 0 { // recorded once, not at each look
		why := j.Verdict.Sentence
		if do := health.Told(j.View.WayOut(c.Name).Do); do != "" {
			why += "; " + do
		}
		j.Propose("race.won", why)
	}
}

// judgeLiving judges a holder whose lease is alive: only fast fencing can act.
func judgeLiving(j *cluster.Judge) {
	c, name := j.Cluster, j.Cluster.HolderHost
	j.Find("lease.alive", health.Yes, fmt.Sprintf("holder=%s epoch=%d", c.Holder, c.Epoch), c.Holder+" holds "+c.Name+" and its lease is alive")
	// All three are evaluated before any decides, so that explain shows each.
	reach, all, f := host.RuleReach(j.View.Hosts(), name, c.HolderSince)
	j.Verdict.Findings = append(j.Verdict.Findings, f)
	session, f := host.RuleSession(j.View.Hosts(), name)
	j.Verdict.Findings = append(j.Verdict.Findings, f)
	renewal, f := ruleRenewal(c)
	j.Verdict.Findings = append(j.Verdict.Findings, f)
	// While one witness still connects, Patroni will turn to it within a loop:
	// then lost sessions and failed connections are one sign, not two.
	session = session && all
	agree := reach && (session || renewal)
	if !agree {
		j.Find("fast.agree", health.No, "", "two independent kinds of signal must agree: unreachable from a majority and a late renewal, or unreachable from every living witness and lost sessions")
		j.Settle("fast.agree", "%s holds %s with a live lease, and no two kinds of signal agree that it is gone: nothing to do", c.Holder, c.Name)
		return
	}
	j.Find("fast.agree", health.Yes, "", "two independent kinds of signal agree that "+name+" is gone")
	if c.Spec.Fast != cluster.FastOn && c.Spec.Fast != cluster.FastObserve {
		j.Find("fast.policy", health.No, "fast=off", "fast fencing is off for "+c.Name)
		j.Settle("fast.policy", "%s looks gone, but fast fencing is off for %s: its lease decides", name, c.Name)
		return
	}
	// Observe mode passes the same gates, or it would promise more than "on" does.
	if !gates(j, name) || !j.Gate(ruleInTouch(j.View, c, false)) || !j.Veto(host.RuleHeard(j.View.Hosts(), name)) {
		return
	}
	proven, f := j.View.State.RuleProven(name)
	if j.View.State.Level >= entry.PowerLevel {
		j.Verdict.Findings = append(j.Verdict.Findings, f)
	}
	if c.Spec.Fast == cluster.FastObserve {
		j.Find("fast.policy", health.Wait, "fast=observe", "observe mode only says what it would do")
		j.Settle("fast.policy", "%s looks gone; with fast: on it would be powered off now and %s released", name, c.Name)
		if !proven {
			j.Settle(f.Rule, "%s looks gone; with fast: on its lease would decide all the same: %s", name, f.Text)
		}
		if c.DryRunEntry == 0 {
			j.Propose("fast.observe", j.Verdict.Sentence)
		}
		return
	}
	j.Find("fast.policy", health.Yes, "fast=on", "fast fencing is on for "+c.Name)
	if !proven {
		j.Settle(f.Rule, "%s looks gone, and its lease decides: %s", name, f.Text)
		return
	}
	j.Settle("fast.agree", "%s is unreachable from a majority of the witnesses and %s; it is powered off before its lease ends, then %s is released",
		name, words.Either(session, "it keeps no connection to any of them", "its renewal is late"), c.Name)
	j.Propose("fast.agree", j.Verdict.Sentence, cluster.PlanItem{Kind: cluster.ActionFenceOff, Host: name, Member: c.Holder, Condemn: true})
}

// gates are the rules that every automatic power-off must pass.
// They ask whether it would help, and whether it is too much. A further attempt at the same power-off is no new one for the rate.
func gates(j *cluster.Judge, host string) bool {
	return j.Gate(rulePaused(j.Cluster)) &&
		j.Gate(j.View.State.RuleDevice(host)) &&
		j.Gate(ruleCandidate(j.View.State, j.Cluster)) &&
		j.Veto(ruleGrantable(j.View, j.Cluster)) &&
		j.Gate(cluster.RuleBlast(j.View.State, j.Cluster, host, true)) &&
		(j.Cluster.PendingFence != nil && j.Cluster.PendingFence.Attempts > 0 || j.Gate(cluster.RuleRate(j.View.State, j.View.Now, host, false)))
}

// judgePendingFence judges a holder whose lease is dead and whose key is kept.
func judgePendingFence(j *cluster.Judge) {
	c, g := j.Cluster, j.Cluster.PendingFence
	j.Find("lease.alive", health.No, fmt.Sprintf("holder=%s epoch=%d cause=%s", c.Holder, c.Epoch, g.Cause),
		fmt.Sprintf("the lease of %s is dead; renewals are refused, and the leader key stays until %s is proven off", c.Holder, g.Host))
	if g.Action != "" { // its outcome is the next thing to happen
		j.Find("fence.pending", health.Wait, "action="+g.Action, "a power-off of "+g.Host+" is under way")
		j.Settle("fence.pending", "%s is being powered off; nobody is granted %s before that is proven", g.Host, c.Name)
		return
	}
	// The order matters from here on: the first rule that says no is the one that people are told, and a hold by a gate that
	// ends gives the holder a turn before anything else.
	if watchdogTime(j) {
		return
	}
	if !gates(j, g.Host) || !j.Gate(ruleInTouch(j.View, c, true)) {
		hold(j)
		return
	}
	if settling(j) {
		return
	}
	if !j.Veto(host.RuleHeard(j.View.Hosts(), g.Host)) {
		hold(j)
		return
	}
	if leading(j) {
		return
	}
	// The wait is recorded as a hold: people may know sooner than a device that the host is off.
	if g.Attempts > 0 && j.View.Now < g.RetryAt {
		j.Find("fence.backoff", health.Wait, fmt.Sprintf("attempts=%d retry_in=%s", g.Attempts, (g.RetryAt-j.View.Now).Round(100*time.Millisecond)), "the last power-off proved nothing: "+g.LastWhy)
		j.Settle("fence.unproven", "%s", unprovenSentence(j))
		recordHold(j, "fence.unproven")
		return
	}
	executor := cluster.ExecutorFor(j.View, g.Host, g.Attempts)
	j.Find("fence.backoff", health.Yes, fmt.Sprintf("attempts=%d", g.Attempts), "it is time for the next attempt")
	j.Settle("guard.fence", "the lease of %s is dead (%s): its host %s is powered off before %s is released", c.Holder, g.Cause, g.Host, c.Name)
	j.Propose("guard.fence", j.Verdict.Sentence, cluster.PlanItem{Kind: cluster.ActionFenceOff, Host: g.Host, Member: c.Holder, Executor: executor})
}

// settling gives the holder one turn of its loop to come back, after a hold
// that was not its fault: the network of all hosts, or Patroni's pause.
func settling(j *cluster.Judge) bool {
	c, g := j.Cluster, j.Cluster.PendingFence
	begin := g.Held == "patroni.managed" || strings.HasPrefix(g.Held, "candidate.")
	if !begin && (g.Held != cluster.SettleRule || j.View.Now >= g.RetryAt) {
		return false
	}
	j.Find(cluster.SettleRule, health.Wait, fmt.Sprintf("time=%s", cluster.SettleTime(c.Settings)), "what held the failover is over; the holder may come back first")
	j.Settle(cluster.SettleRule, "what held the failover of %s is over; %s has %s to come back before its host %s is powered off", c.Name, c.Holder, cluster.SettleTime(c.Settings), g.Host)
	recordHold(j, cluster.SettleRule)
	return true
}

// leading waits for the end of a lease that died before its time, if no device is
// surely that of the host.
// An off by a device that was never proven may be that of another machine. Then only the lease protects, as with etcd.
func leading(j *cluster.Judge) bool {
	host := j.Cluster.PendingFence.Host
	left := j.View.State.Leading(host, j.View.Now)
	ok, f := j.View.State.RuleProven(host)
	if left == 0 || ok {
		return false
	}
	f.Verdict, f.Inputs = health.Wait, fmt.Sprintf("left=%s", left.Round(100*time.Millisecond))
	j.Verdict.Findings = append(j.Verdict.Findings, f)
	j.Settle(f.Rule, "%s is powered off when the time of its lease is over: %s", host, f.Text)
	return true
}

func unprovenSentence(j *cluster.Judge) string {
	c, g := j.Cluster, j.Cluster.PendingFence
	return fmt.Sprintf("%s, the host of %s, is not proven off after %s, so nobody else is granted %s", g.Host, c.Holder, words.Count(g.Attempts, "attempt"), c.Name)
}

// watchdogTime releases without proof where policy trusts a watchdog.
// It returns whether it has settled the verdict.
func watchdogTime(j *cluster.Judge) bool {
	c, g := j.Cluster, j.Cluster.PendingFence
	if c.Spec.OnUnproven != cluster.UnprovenReleaseAfter {
		j.Find("unproven.policy", health.No, "on_unproven=hold", "without proof "+c.Name+" is held")
		return false
	}
	if c.Settings.Pause || c.Settings.Failsafe {
		j.Find("unproven.policy", health.No, fmt.Sprintf("on_unproven=release-after pause=%t failsafe_mode=%t", c.Settings.Pause, c.Settings.Failsafe),
			"in maintenance mode Patroni does not arm the watchdog, and in failsafe_mode a holder without witnesses feeds it: its time proves nothing")
		return false
	}
	left := cluster.SelfFenced(j.View.State, c) - j.View.Now
	if left > 0 || g.Attempts == 0 {
		j.Find("unproven.policy", health.Wait, fmt.Sprintf("on_unproven=release-after left=%s attempts=%d", max(left, 0).Round(100*time.Millisecond), g.Attempts),
			"without proof "+c.Name+" is released when the watchdog's time is over and at least one power-off was tried")
		return false
	}
	j.Find("unproven.policy", health.Yes, fmt.Sprintf("on_unproven=release-after after=%s", time.Duration(c.Spec.ReleaseAfter)), "the watchdog's time is over")
	j.Settle("unproven.policy", "%s could not be proven off, but its watchdog must have reset it within %s: %s is released",
		g.Host, time.Duration(c.Spec.ReleaseAfter), c.Name)
	j.Propose("unproven.policy", j.Verdict.Sentence, cluster.PlanItem{Kind: cluster.ActionRelease, Host: g.Host, Member: c.Holder})
	return true
}

// hold keeps the guard because a gate said no.
// The holder may take its key back meanwhile, with the same epoch.
func hold(j *cluster.Judge) {
	rule, why := j.Verdict.Decisive, j.Verdict.Sentence
	j.Settle(rule, "%s; %s keeps the leader key of %s, and nobody else is granted", why, j.Cluster.Holder, j.Cluster.Name)
	recordHold(j, rule)
}

// recordHold makes the hold itself an entry, once per reason.
// The leader looks ten times a second; the log gets the rule when it changes.
func recordHold(j *cluster.Judge, rule string) {
	if j.Cluster.PendingFence.Held == rule {
		return
	}
	w := &cluster.Guide{State: j.View.State, Cluster: j.Cluster}
	outOfHold(w, rule)
	why := j.Verdict.Sentence
	if do := health.Told(w.Do); do != "" {
		why += "; " + do
	}
	j.Propose(rule, why)
}
