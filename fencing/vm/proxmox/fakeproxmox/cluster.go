// Package fakeproxmox simulates the API of a Proxmox VE cluster for tests. It was written from the
// source code of Proxmox VE 9, and has never been compared with a real cluster.
//
// The simulation has no goroutines. Each call first runs the events that have become due, so it
// works in real time and under testing/synctest.
package fakeproxmox

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// These are the credentials that every cluster accepts.
const (
	TokenID = "quorate@pve!fence"
	Token   = "6f1d7c0e-0000-4000-8000-5ec2e75ec2e7"
)

const (
	// membershipDelay is the time that corosync needs to notice a lost node.
	membershipDelay = 5 * time.Second
	// roundInterval separates the rounds of the HA services and of the statistics daemon.
	roundInterval = 10 * time.Second
)

// Condition is the state of a node.
type Condition string

// These are the values of [Condition]. A node in any condition but Healthy has left its cluster.
const (
	Healthy Condition = "healthy"
	// Dead means that the node has no power.
	Dead Condition = "dead"
	// Unreachable means that the node runs its VMs, but has no network.
	Unreachable Condition = "unreachable"
	// NoQuorum means that the node serves the API from an old copy of the configuration.
	NoQuorum Condition = "no quorum"
	// NoCorosync is like NoQuorum, but the node describes itself as a standalone node.
	NoCorosync Condition = "no corosync"
)

// Options describes a cluster.
type Options struct {
	Name string // Name is empty for a standalone node.
	// Nodes lists the names of the nodes.
	Nodes []string
	// Privileges lists what the token may do, such as "VM.Audit /vms". A privilege applies to each
	// path that starts with the given one, except that "/" applies only to itself. The default is
	// [LeastPrivileges].
	Privileges []string
	// BackupJobs is the response of /cluster/backup.
	BackupJobs []map[string]any
	// Before82 selects the API before Proxmox VE 8.2, which has no parameter overrule-shutdown.
	Before82 bool
}

// LeastPrivileges returns the privileges that the guide tells users to grant.
func LeastPrivileges() []string {
	return []string{"Sys.Audit /", "Sys.Audit /nodes", "VM.Audit /vms", "VM.PowerMgmt /vms"}
}

// Cluster is a simulated cluster. It is safe for concurrent use.
type Cluster struct {
	options Options

	mu     sync.Mutex
	now    time.Time
	events []event // events is sorted by time.
	nodes  map[string]*node
	vms    []*VM
	tasks  []*task
	trace  []string
}

type event struct {
	at  time.Time
	run func()
}

type node struct {
	condition Condition
	lostAt    time.Time
	// frozen is the node's copy of the cluster file system while it is not Healthy.
	frozen map[*VM]sharedState
}

// New returns a healthy cluster without VMs.
func New(options Options) *Cluster {
	if options.Privileges == nil {
		options.Privileges = LeastPrivileges()
	}
	c := &Cluster{options: options, now: time.Now(), nodes: map[string]*node{}}
	for _, name := range options.Nodes {
		c.nodes[name] = &node{condition: Healthy}
	}
	c.repeatRound(roundInterval, (*VM).runClusterManager)
	c.repeatRound(roundInterval/2, (*VM).runLocalManager)
	c.repeatRound(roundInterval, func(v *VM) { v.statistic = v.statusOn(v.owner) })
	return c
}

// lockAndAdvance locks the cluster and runs the due events. The result unlocks the cluster.
func (c *Cluster) lockAndAdvance() (unlock func()) {
	c.mu.Lock()
	now := time.Now()
	for len(c.events) > 0 && !c.events[0].at.After(now) {
		next := c.events[0]
		c.events = c.events[1:]
		c.now = next.at
		next.run()
	}
	c.now = now
	return c.mu.Unlock
}

func (c *Cluster) runAfter(delay time.Duration, run func()) {
	at := c.now.Add(delay)
	i := len(c.events)
	for i > 0 && c.events[i-1].at.After(at) {
		i--
	}
	c.events = slices.Insert(c.events, i, event{at: at, run: run})
}

func (c *Cluster) repeatRound(delay time.Duration, round func(*VM)) {
	c.runAfter(delay, func() {
		for _, v := range c.vms {
			round(v)
		}
		c.repeatRound(roundInterval, round)
	})
}

func (c *Cluster) recordEvent(format string, args ...any) {
	c.trace = append(c.trace, c.now.Format("04:05.000 ")+fmt.Sprintf(format, args...))
}

// Trace returns the events and requests so far.
func (c *Cluster) Trace() string {
	defer c.lockAndAdvance()()
	return strings.Join(c.trace, "\n")
}

// SetCondition changes the state of a node.
func (c *Cluster) SetCondition(name string, condition Condition) {
	defer c.lockAndAdvance()()
	c.recordEvent("%s is now in the condition %q", name, condition)
	n := c.nodes[name]
	if n.condition == Healthy {
		n.lostAt = c.now
		n.frozen = map[*VM]sharedState{}
		for _, v := range c.vms {
			n.frozen[v] = v.sharedState
		}
	}
	n.condition = condition
	if condition == Dead {
		c.resetNode(name)
	}
}

// resetNode ends all processes and tasks of a node. The locks in the configuration remain.
func (c *Cluster) resetNode(name string) {
	for _, t := range c.tasks {
		if t.node == name && t.isActive() {
			t.finishWith("unexpected status")
		}
	}
	for _, v := range c.vms {
		if v.process != nil && v.process.node == name {
			v.endProcess()
		}
		if v.owner == name {
			v.rebootOrderedAt = time.Time{}
		}
	}
}

// hasQuorum reports whether the node can write to the cluster file system.
func (c *Cluster) hasQuorum(name string) bool {
	healthy := 0
	for _, n := range c.nodes {
		if n.condition == Healthy {
			healthy++
		}
	}
	return c.nodes[name].condition == Healthy && 2*healthy > len(c.nodes)
}

// isLostFor reports whether the node has been outside its cluster for at least the given time.
func (c *Cluster) isLostFor(name string, duration time.Duration) bool {
	n := c.nodes[name]
	return n.condition != Healthy && c.now.Sub(n.lostAt) >= duration
}

// findOtherNode returns a node with quorum other than the given one, or the empty string.
func (c *Cluster) findOtherNode(except string) string {
	for _, name := range c.options.Nodes {
		if name != except && c.hasQuorum(name) {
			return name
		}
	}
	return ""
}

func (c *Cluster) hasPrivilege(privilege, path string) bool {
	return slices.ContainsFunc(c.options.Privileges, func(grant string) bool {
		name, prefix, _ := strings.Cut(grant, " ")
		return name == privilege && (path == prefix || strings.HasPrefix(path, prefix+"/"))
	})
}
