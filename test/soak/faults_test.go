//go:build integration

package soak

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// fault is a failure or an operation. Its function returns after the cause has been removed.
type fault func(*step, *testing.T)

var faults = map[string]fault{
	"witness-kill":    (*step).killWitness,
	"witness-pause":   (*step).pauseWitness,
	"witness-one-way": (*step).partitionWitness,
	"witness-clock":   (*step).jumpWitnessClock,
	"witness-replace": (*step).replaceWitness,
	"disk-slow":       (*step).slowDownDisk,
	"disk-full":       (*step).fillDisk,
	"upgrade":         (*step).upgradeWitnesses,
	"restore":         (*step).restoreBackup,
	"process-kill":    (*step).killDaemon,
	"process-pause":   (*step).pauseDaemon,
	"agent-clock":     (*step).jumpAgentClock,
	"host-pause":      (*step).pauseHost,
	"host-one-way":    (*step).partitionHost,
	"host-crash":      (*step).crashHost,
	"host-loss":       (*step).cutHostPower,
	"site-cut":        (*step).cutSite,
	"site-loss":       (*step).failSite,
	"bad-wan":         (*step).degradeWAN,
	"plan":            (*step).runPlan,
}

// lateFaults restart all witnesses, which would hide a leak if it happened early in the run.
var lateFaults = []string{"upgrade", "restore"}

// step is the injection of one fault.
type step struct {
	*run
	number int
	random *rand.Rand
	// isLate is true in the last part of the run, in which the third witness may be restarted too.
	isLate bool
}

func pickOne[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// holdFault waits for a time that is shorter than all leases, close to some, or longer than all.
func (s *step) holdFault(t *testing.T) {
	base := pickOne(s.random, 2*time.Second, 8*time.Second, 32*time.Second)
	duration := base + time.Duration(s.random.Int64N(int64(base/2)))
	s.logProgress("  for %.1f s", duration.Seconds())
	s.keepRunning(t, duration)
}

// pickWitness returns one of the candidates, and prefers the Raft leader.
func (s *step) pickWitness(t *testing.T, candidates []*lab.Node) *lab.Node {
	n, leader := pickOne(s.random, candidates...), s.witnesses.WaitLeader(t)
	if pickOne(s.random, true, false) && slices.Contains(candidates, leader) {
		n = leader
	}
	s.logProgress("  on %s at %s; the Raft leader is %s", n.Name, n.Host.IP(), leader.Name)
	return n
}

func (s *step) pickRestartableWitness(t *testing.T) *lab.Node {
	if s.isLate {
		return s.pickWitness(t, s.witnesses.Nodes)
	}
	return s.pickWitness(t, s.witnesses.Nodes[:2])
}

// pickVictim returns a host that may be fenced from now on. It prefers the host of a primary.
func (s *step) pickVictim() (*cluster, *server) {
	c := pickOne(s.random, s.clusters...)
	primary := c.findLastWriter()
	victim := pickOne(s.random, primary, primary, c.servers[0], c.servers[1])
	s.logProgress("  on %s; the primary is on %s", victim.Host.Name(), primary.Host.Name())
	s.markImpaired(victim)
	return c, victim
}

// pickDaemon returns the processes of one daemon on a host that may be fenced from now on.
func (s *step) pickDaemon(t *testing.T) (victim *server, pids []int) {
	c, victim := s.pickVictim()
	daemon := pickOne(s.random, c.daemons...)
	s.logProgress("  the process is %s", daemon)
	s.waitUntil(t, daemon, func(context.Context) error {
		for _, pid := range must.Get(victim.Host.PIDs())(t) {
			if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); string(name) == daemon+"\n" {
				pids = append(pids, pid)
			}
		}
		return lab.ErrorUnless(len(pids) > 0, "it does not run")
	})
	return victim, pids
}

// pickSite returns the index of a site with database hosts, which may be fenced from now on.
func (s *step) pickSite() int {
	i := s.random.IntN(2)
	s.logProgress("  at %s", sites[i])
	for _, c := range s.clusters {
		s.markImpaired(c.servers[i])
	}
	return i
}

func (s *step) killDaemon(t *testing.T) {
	victim, pids := s.pickDaemon(t)
	victim.Signal(t, syscall.SIGKILL, pids...)
}

func (s *step) pauseDaemon(t *testing.T) {
	victim, pids := s.pickDaemon(t)
	victim.Signal(t, syscall.SIGSTOP, pids...)
	s.holdFault(t)
	victim.Signal(t, syscall.SIGCONT)
}

func (s *step) pauseHost(t *testing.T) {
	_, victim := s.pickVictim()
	victim.Signal(t, syscall.SIGSTOP)
	s.holdFault(t)
	victim.Signal(t, syscall.SIGCONT)
}

func (s *step) partitionHost(t *testing.T) {
	_, victim := s.pickVictim()
	s.cutOneWay(t, victim.Host, pickOne(s.random, s.witnesses.Hosts(), s.lab.Hosts()))
}

// cutOneWay drops the packets in one direction between a host and some others for a while.
func (s *step) cutOneWay(t *testing.T, h *lab.Host, others []*lab.Host) {
	if pickOne(s.random, true, false) {
		s.logProgress("  its packets to %d hosts are dropped", len(others))
		s.lab.CutOneWay(t, []*lab.Host{h}, others)
	} else {
		s.logProgress("  the packets from %d hosts are dropped", len(others))
		s.lab.CutOneWay(t, others, []*lab.Host{h})
	}
	s.holdFault(t)
	s.lab.Heal(t, h)
}

func (s *step) jumpClock(h *lab.Host) time.Duration {
	offset := pickOne(s.random, time.Minute, 20*time.Minute, 26*time.Hour) * pickOne[time.Duration](s.random, 1, -1)
	s.logProgress("  the clock of %s jumps by %s", h.Name(), offset)
	s.clocks[h].SetOffset(offset)
	return offset
}

// jumpAgentClock does not mark the host as impaired, because no failover may depend on wall clocks.
func (s *step) jumpAgentClock(t *testing.T) {
	withAgent := slices.DeleteFunc(s.listServers(), func(v *server) bool { return s.clocks[v.Host] == nil })
	h := pickOne(s.random, withAgent...).Host
	s.jumpClock(h)
	s.holdFault(t)
	s.clocks[h].SetOffset(0)
}

// waitFailover requires that all clusters accept writes before a failed host or site is repaired.
func (s *step) waitFailover(t *testing.T) {
	since := time.Now()
	s.holdFault(t)
	s.waitUntil(t, "the failover", func(context.Context) (failed error) {
		for _, c := range s.clusters {
			failed = errors.Join(failed, prefixError(c.name, c.client.CheckAckedSince(since, "")))
		}
		return failed
	})
}

func (s *step) crashHost(t *testing.T) {
	_, victim := s.pickVictim()
	victim.Host.Panic(t)
	s.waitFailover(t)
	if victim.BMC.Power(t) == "On" { // A crashed standby is not fenced, so an operator resets it.
		victim.Host.PowerOn(t)
	}
}

func (s *step) cutHostPower(t *testing.T) {
	_, victim := s.pickVictim()
	victim.BMC.CutPower(t)
	s.waitFailover(t)
	victim.BMC.RestorePower(t)
}

func (s *step) cutSite(t *testing.T) {
	site := sites[s.pickSite()]
	s.wan.Cut(t, site)
	s.holdFault(t)
	s.wan.Heal(t, site)
}

func (s *step) failSite(t *testing.T) {
	i, notified := s.pickSite(), s.notifications.Load()
	s.wan.FailSite(t, sites[i])
	s.waitFailover(t)
	s.waitUntil(t, "an alert", func(context.Context) error {
		return lab.ErrorUnless(s.notifications.Load() > notified, "the receiver got no notification")
	})
	s.wan.RestoreSite(t, sites[i])
	s.witnesses.Start(t, s.witnesses.Nodes[i])
}

func (s *step) degradeWAN(t *testing.T) {
	s.wan.SetLink(lab.BadLink)
	s.keepRunning(t, lab.BadLink.OutageInterval)
	s.wan.SetLink(normalLink)
}

// runPlan switches all databases over. It retries, because a scheduled drill may have just started.
func (s *step) runPlan(t *testing.T) {
	s.waitUntil(t, "the plan", func(context.Context) error {
		out, code := s.witnesses.CtlWithInput(t, "", "plan", "run", "site", "--reason", "soak test", "--yes")
		if code != 0 {
			s.logProgress("  the plan exited with %d:\n%s", code, out)
		}
		return lab.ErrorUnless(code == 0, "the plan did not complete")
	})
}
