// Package ctdb makes the holder of a lease the leader of a Samba CTDB cluster, and keeps each public
// address on at most one node. It consists of the driver in witness-agent, CTDB's cluster lock
// helper ([RunDir.HoldLock]), an event handler ([RunDir.HandleEvent]) and a preflight check
// ([CheckSettings]). See docs/guides/samba-ctdb.md and docs/dev/ctdb.md.
package ctdb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/ctdb/permit"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/agent/selffence"
)

// DefaultConfigDir is where distributions keep CTDB's configuration.
const DefaultConfigDir = "/etc/ctdb"

const (
	// stepDownTimeout is how long CTDB may take to react to the loss of the lock.
	stepDownTimeout = 4 * time.Second
	// startTimeout is how long ctdbd may take to open its socket after the start command.
	startTimeout = 10 * time.Second
)

// Config is the `ctdb:` section of a lease in the agent's configuration.
type Config struct {
	StartCommand []string `yaml:"start"`      // StartCommand starts ctdbd and then exits.
	Socket       string   `yaml:"socket"`     // Socket is the path of ctdbd's Unix socket.
	ConfigDir    string   `yaml:"config_dir"` // ConfigDir contains ctdb.conf.
}

// gateway is the driver for the CTDB node on this host.
type gateway struct {
	Config
	dir   RunDir
	lease string

	mu       sync.Mutex // It protects activity, and is never held during I/O.
	activity activity
}

// activity is what Run shares with the other methods. Times are on CLOCK_BOOTTIME. Stop does not
// depend on it.
type activity struct {
	issuer          *permit.Issuer // It is nil unless this member is promoted.
	promotedAt      time.Duration
	ledAt           time.Duration // When CTDB last announced this node as its leader.
	repliedAt       time.Duration // When the issuer of permits last replied.
	heartbeatFailed bool
	addressProblems []string
	publicAddresses []netip.Addr // All addresses that CTDB may assign to this node.
	lostPeers       []string     // The value of daemonState.disconnected at the last check.
	// servedAt has the time at which any node last reported each address to the current issuer.
	servedAt map[netip.Addr]time.Duration
	// brokenAt has the time at which each link was last reported as broken to the current issuer.
	brokenAt map[link]time.Duration

	member string
	// peers has the time of each other member's last request for permits.
	peers map[string]time.Duration
}

// link is CTDB's connection from a node number to a private address.
type link struct {
	from uint32
	to   string
}

func (a *activity) recordRequest(request permitRequest, now time.Duration) {
	if _, isPeer := a.peers[request.Member]; isPeer {
		a.peers[request.Member] = now
	}
	for _, ip := range request.Present {
		a.servedAt[ip] = now
	}
	maps.DeleteFunc(a.brokenAt, func(l link, _ time.Duration) bool { return l.from == request.ReplyTo })
	for _, peer := range request.LostPeers {
		a.brokenAt[link{request.ReplyTo, peer}] = now
	}
}

// New validates the configuration and returns a driver. It does not contact CTDB.
func New(c Config) (driver.Driver, error) {
	if len(c.StartCommand) == 0 {
		c.StartCommand = []string{"systemctl", "start", "ctdb"}
	}
	c.Socket = cmp.Or(c.Socket, "/run/ctdb/ctdbd.socket")
	c.ConfigDir = cmp.Or(c.ConfigDir, DefaultConfigDir)
	var errs []error
	if !filepath.IsAbs(c.Socket) {
		errs = append(errs, errors.New("socket: must be an absolute path"))
	}
	if !filepath.IsAbs(c.ConfigDir) {
		errs = append(errs, errors.New("config_dir: must be an absolute path"))
	}
	return &gateway{Config: c, dir: DefaultRunDir}, errors.Join(errs...)
}

// SetLease implements [driver.LeaseAware].
func (g *gateway) SetLease(name string) { g.lease = name }

// SetCluster implements [driver.ClusterAware].
func (g *gateway) SetCluster(c driver.Cluster) {
	g.updateActivity(func(a *activity) {
		a.member = c.Self.Member
		a.peers = map[string]time.Duration{}
		for _, peer := range c.Peers {
			a.peers[peer.Member] = selffence.Now()
		}
	})
}

func (g *gateway) updateActivity(change func(*activity)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change(&g.activity)
}

func (g *gateway) readActivity() activity {
	g.mu.Lock()
	defer g.mu.Unlock()
	a := g.activity
	a.peers = maps.Clone(a.peers)
	a.servedAt = maps.Clone(a.servedAt)
	a.brokenAt = maps.Clone(a.brokenAt)
	return a
}

// Start starts ctdbd, unless its settings would let it lead or take addresses without the lease.
func (g *gateway) Start(ctx context.Context) error {
	if findings := CheckSettings(g.ConfigDir); len(findings.Errors) > 0 {
		return errors.New(findings.Errors[0])
	}
	if _, err := hook.Run(ctx, g.StartCommand...); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	isListening := func() bool {
		_, err := queryDaemon(ctx, g.Socket)
		return !isNotRunning(err)
	}
	if !pollUntil(ctx, pollInterval, isListening) {
		return fmt.Errorf("ctdbd is not listening on the socket %s. "+
			"Read CTDB's log, and check `socket` in agent.yaml", g.Socket)
	}
	return nil
}

// Promote lets the running ctdbd take the cluster lock at its next election, and starts to issue
// permits for the public addresses.
func (g *gateway) Promote(ctx context.Context, _ driver.Holder) error {
	state, err := queryDaemon(ctx, g.Socket)
	if err != nil {
		return errors.Join(driver.ErrNotPromoted, err)
	}
	daemon, err := inspectProcess(state.pid)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return errors.Join(driver.ErrNotPromoted, err)
	}
	g.updateActivity(func(a *activity) {
		a.promotedAt = selffence.Now()
		a.issuer = permit.NewIssuer(a.promotedAt)
		a.servedAt = map[netip.Addr]time.Duration{}
		a.brokenAt = map[link]time.Duration{}
	})
	if err := g.dir.writeFile(filePromoted, daemon.process); err != nil {
		return err
	}
	g.awaitService(ctx)
	return ctx.Err()
}

// awaitService waits until CTDB serves clients, because the witnesses record the end of a promotion
// as the end of the outage. If CTDB fails or is late, it returns, and Status reports the problem.
func (g *gateway) awaitService(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	pollUntil(ctx, pollInterval, func() bool {
		status, err := g.Status(ctx)
		return err != nil || status.IneligibleReason != "" || status.WritesBlocked == ""
	})
}

// Follow does nothing, because CTDB finds its leader itself.
func (g *gateway) Follow(context.Context, driver.Holder) (string, error) { return "", nil }

// revokeLock undoes Promote and kills the lock helper. It returns the processes that may still act
// as the leader.
func (g *gateway) revokeLock() (leader leaderRecord, err error) {
	g.updateActivity(func(a *activity) { a.issuer = nil })
	if err := g.dir.removeFile(filePromoted); err != nil {
		return leader, err
	}
	err = g.dir.readFile(fileLeader, &leader)
	leader.Helper.sendKill()
	return leader, err
}

// Demote takes the lock away, and waits until CTDB has stopped leading. The exit of the helper is
// not enough, because a recovery daemon that hangs would resume as the leader.
func (g *gateway) Demote(ctx context.Context) error {
	if _, err := g.revokeLock(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stepDownTimeout)
	defer cancel()
	if !pollUntil(ctx, pollInterval/4, func() bool { return g.hasSteppedDown(ctx) }) {
		return errors.New("CTDB's recovery daemon has not reacted to the loss of the cluster lock. This node may " +
			"still act as the CTDB leader")
	}
	return g.dir.removeFile(fileLeader)
}

// hasSteppedDown reports whether the recovery daemon has exited or has asked for the lock again,
// which removes fileLeader. A banned or stopped node drops the lock and does not ask again.
func (g *gateway) hasSteppedDown(ctx context.Context) bool {
	var leader leaderRecord
	if g.dir.readFile(fileLeader, &leader) != nil {
		return false
	}
	if leader.Recovery.hasExited() {
		return true
	}
	state, err := queryDaemon(ctx, g.Socket)
	isExcluded := err == nil && state.isInactive() && state.inRecovery
	return isExcluded && leader.Released
}

// Stop kills ctdbd and its recovery daemon if they may be leading. The public addresses expire
// before another node gets a permit for them.
func (g *gateway) Stop(ctx context.Context) error {
	leader, err := g.revokeLock()
	if err != nil {
		return err
	}
	leader.Daemon.sendKill()
	leader.Recovery.sendKill()
	haveExited := func() bool { return leader.Daemon.hasExited() && leader.Recovery.hasExited() }
	if !pollUntil(ctx, pollInterval/10, haveExited) {
		return errors.New("ctdbd or its recovery daemon is still running after SIGKILL")
	}
	return nil
}
