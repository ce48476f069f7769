package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
)

// report collects the findings of one check.
type report struct{ driver.Status }

func (r *report) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// blockWrites records that a primary rejects writes although it stays fit.
func (r *report) blockWrites(format string, args ...any) {
	r.WritesBlocked = fmt.Sprintf(format, args...)
	r.warn(format, args...)
}

// reject marks the server as unfit. Any reason after the first becomes a warning.
func (r *report) reject(format string, args ...any) {
	if r.IneligibleReason != "" {
		r.warn(format, args...)
		return
	}
	r.IneligibleReason = fmt.Sprintf(format, args...)
}

// Inspect checks a server like Status, but writes no key and changes no setting. It needs no start
// command. The checks of addresses and replicas use as much of the cluster as is filled in.
// An unsupported server results in an error that wraps [driver.ErrRefused].
func Inspect(ctx context.Context, c Config, cluster driver.Cluster) (driver.Status, error) {
	s := newServer(c)
	defer s.Close()
	s.SetCluster(cluster)
	st, err := s.readState(ctx)
	if err != nil {
		return s.stoppedOr(ctx, err)
	}
	s.refreshPeers(ctx, st)
	s.refreshLinkCheck(ctx, st)
	var r report
	if err := s.checkCommands(ctx, st, &r, r.reject); err != nil {
		return driver.Status{}, err
	}
	s.describe(ctx, st, &r)
	return r.Status, nil
}

// Status checks the server. On a primary it writes the position key. On a replica it restores
// `replica-read-only yes`.
func (s *server) Status(ctx context.Context) (driver.Status, error) {
	generation := s.syncGeneration()
	st, err := s.look(ctx)
	if err != nil {
		return s.stoppedOr(ctx, err)
	}
	if restarted := s.observe(st); restarted {
		return s.closeRestartedPrimary(ctx, st)
	}
	var r report
	if st.isPrimary() {
		err = s.checkPrimary(ctx, &st, &r)
	} else {
		err = s.checkReplica(ctx, st, &r)
	}
	if err != nil {
		return s.stoppedOr(ctx, err)
	}
	s.rewriteAfterFullDisk(ctx, st, &r)
	s.describe(ctx, st, &r)
	if st.isPrimary() && s.Synchronous {
		r.Sync = s.updateSync(st, generation)
	}
	return r.Status, nil
}

// stoppedOr returns the status of a stopped server if no process listens on the socket, or else err.
func (s *server) stoppedOr(ctx context.Context, err error) (driver.Status, error) {
	if errors.Is(err, driver.ErrRefused) || errors.Is(err, driver.ErrBusy) {
		return driver.Status{}, err
	}
	if pid, pidErr := s.pid(ctx); pidErr != nil || pid != 0 {
		return driver.Status{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = nil
	return driver.Status{Role: driver.RoleStopped}, nil
}

// closeRestartedPrimary demotes at once, because a replica is about to copy the server.
func (s *server) closeRestartedPrimary(ctx context.Context, st state) (driver.Status, error) {
	const problem = "the server was restarted as a primary, possibly without its data. " + startAdvice
	if err := s.Demote(ctx); err != nil {
		// The cause is not wrapped: the agent must stop this server even if it is only busy.
		return driver.Status{}, fmt.Errorf("%s. The server could not be demoted: %s", problem, err.Error())
	}
	return driver.Status{Role: driver.RolePrimary, Position: st.position(), Instance: st.run(), IneligibleReason: problem}, nil
}

func (s *server) checkPrimary(ctx context.Context, st *state, r *report) error {
	if st.isLoading() {
		return fmt.Errorf("%w loading its data", driver.ErrBusy)
	}
	// A missing command is only a warning on a running primary. Replacing that primary would require
	// killing it, which can lose writes.
	if err := s.checkCommands(ctx, *st, r, r.warn); err != nil {
		return err
	}
	s.mu.Lock()
	stray := s.strayHistory == st.live().history
	s.mu.Unlock()
	if stray { // The test write would make the data differ from that of the real primary.
		return nil
	}
	s.disconnectStaleReplicas(ctx, *st)
	return s.testWrite(ctx, st, r)
}

func (s *server) checkReplica(ctx context.Context, st state, r *report) error {
	if st.isWritable() { // Safety requires this repair, so it is also made in maintenance mode.
		if err := s.control.do(ctx, anyRun, setReadOnly); err != nil {
			r.reject("the replica accepts writes. Set replica-read-only yes. The agent's own attempt failed: %v", err)
		}
	}
	if err := writeCheckpoint(st); err != nil {
		r.warn("the agent cannot write %s. Without that file, the server may appear to have lost writes after a restart",
			st.path(CheckpointFile))
	}
	s.keepWriterOpen(ctx)
	return s.checkCommands(ctx, st, r, r.reject)
}

// describe completes a report with the findings that change nothing on the server.
func (s *server) describe(ctx context.Context, st state, r *report) {
	r.Instance = st.run()
	if st.isPrimary() {
		r.Role = driver.RolePrimary
		r.Position = st.durablePosition()
		r.Unreachable = s.reachability.Unreachable()
		s.warnOfOtherReplicas(st, r)
	} else {
		r.Role = driver.RoleReplica
		r.Position, r.HasAllWrites = s.replicaPosition(st)
		s.describeReplica(st, r)
	}
	if cmp.Or(st.info["slave_priority"], st.settings["replica-priority"]) == "0" {
		r.NoFailover = "the server has replica-priority 0, which excludes it from failover"
	}
	checkPersistence(st, r)
	s.checkAddress(ctx, st, r)
	s.checkSettings(st, r)
	s.checkSentinels(ctx, st, r)

	s.mu.Lock()
	defer s.mu.Unlock()
	r.StartsReadOnly = s.replicaRun == st.run()
}

func (s *server) describeReplica(st state, r *report) {
	if st.isLoading() {
		r.reject("the server is loading its data")
	} else if st.isSyncing() {
		r.reject("the replica is receiving a full copy of the data")
	}
	if st.settings["replica-ignore-maxmemory"] == "no" && st.info.number("evicted_keys") > 0 {
		r.NoFailover = "the replica has evicted keys that the primary may still have. " +
			"Set replica-ignore-maxmemory yes and restart the replica"
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.blockedSince.IsZero() {
		r.ApplyLag = time.Since(s.blockedSince)
		r.warn("the replica is paused and does not apply changes. To end the pause, run CLIENT UNPAUSE")
	}
	switch {
	case s.hasForeignSource(st):
		r.LinkError = fmt.Sprintf("the server replicates from %s, which is not a member of the cluster", st.target())
		r.reject("%s", r.LinkError)
	case s.divergence.reason != "":
		r.LinkError = "the replica's data may differ from the primary's until a full resync has finished. Cause: " + s.divergence.reason
		r.NoFailover = r.LinkError
	case st.isLinkUp():
		r.Source = st.sourceAddress()
	case s.wasStoppedByAdministrator(st):
		r.LinkError = "An operator stopped replication. To resume it, run REPLICAOF with the primary's address and port"
	case st.isParked() && s.wasRedirected(st):
		r.LinkError = "replication was stopped with REPLICAOF"
	case s.linkCheck.target == st.target():
		r.LinkError = s.linkCheck.problem
	}
}
