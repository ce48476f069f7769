package consensus

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// raftTimeouts are the timeouts of hashicorp/raft that depend on the role and the load of a node.
// They affect only speed, never safety.
type raftTimeouts struct{ heartbeat, election, leaderLease time.Duration }

// raftConfig changes the timeouts of a running Raft node.
//
// raft.ReloadConfig can change neither LeaderLeaseTimeout nor CommitTimeout. It also requires a
// heartbeat timeout of at least the leader lease timeout. A follower could therefore replace a dead
// leader quickly only if a leader also stepped down after every short stall. The library keeps its
// configuration in an unexported atomic.Value, and loads it before each use (v1.7.3, Raft.config).
// raftConfig stores to that value.
type raftConfig struct {
	mu    sync.Mutex
	raft  *raft.Raft
	value *atomic.Value // value holds a raft.Config. It is nil until Raft has started.
}

// attach connects c to a node that has started.
func (c *raftConfig) attach(r *raft.Raft, fields *raftFields) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.raft = r
	c.value = fields.config
}

// setTimeouts applies new timeouts. If the heartbeat timeout becomes shorter, a follower checks its
// contact with the leader immediately.
func (c *raftConfig) setTimeouts(t raftTimeouts) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.updateLocked(func(config *raft.Config) {
		config.HeartbeatTimeout = t.heartbeat
		config.ElectionTimeout = t.election
		config.LeaderLeaseTimeout = t.leaderLease
	})
	if c.raft.State() == raft.Leader {
		return nil
	}
	// Only ReloadConfig can fire the follower's timer, and it validates the whole configuration.
	c.updateLocked(func(config *raft.Config) { config.LeaderLeaseTimeout = t.heartbeat })
	reloadable := c.raft.ReloadableConfig()
	reloadable.HeartbeatTimeout = t.heartbeat
	reloadable.ElectionTimeout = max(t.election, t.heartbeat)
	return c.raft.ReloadConfig(reloadable)
}

// setCommitTimeout sets how long the replication to a follower waits if there is no new entry.
func (c *raftConfig) setCommitTimeout(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.value != nil && c.value.Load().(raft.Config).CommitTimeout != d {
		c.updateLocked(func(config *raft.Config) { config.CommitTimeout = d })
	}
}

func (c *raftConfig) updateLocked(change func(*raft.Config)) {
	config := c.value.Load().(raft.Config)
	change(&config)
	c.value.Store(config)
}
