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

func (r *report) addWarning(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// blockWrites records that a primary rejects writes for a reason that a failover would not fix. The
// server stays eligible as the primary.
func (r *report) blockWrites(format string, args ...any) {
	r.WritesBlocked = fmt.Sprintf(format, args...)
	r.addWarning(format, args...)
}

// markIneligible records why the server cannot be the primary. Any reason after the first becomes a
// warning.
func (r *report) markIneligible(format string, args ...any) {
	if r.IneligibleReason != "" {
		r.addWarning(format, args...)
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
		return s.statusAfterError(ctx, err)
	}
	s.refreshPeers(ctx, st)
	s.refreshLinkCheck(ctx, st)
	var r report
	if err := s.checkCommands(ctx, st, &r, r.markIneligible); err != nil {
		return driver.Status{}, err
	}
	s.completeReport(ctx, st, &r)
	return r.Status, nil
}

// Status checks the server and returns its role, position and problems. On a primary it writes the
// position key as a test. On a replica it restores `replica-read-only yes`. It demotes a server
// that was restarted as a primary.
func (s *server) Status(ctx context.Context) (driver.Status, error) {
	// The generation lets updateSync discard this observation if SetAlone runs in the meantime.
	generation := s.syncGeneration()
	st, err := s.readStateWithPosition(ctx)
	if err != nil {
		return s.statusAfterError(ctx, err)
	}
	if restarted := s.recordObservation(st); restarted {
		return s.demoteRestartedPrimary(ctx, st)
	}
	var r report
	if st.isPrimary() {
		err = s.checkPrimary(ctx, &st, &r)
	} else {
		err = s.checkReplica(ctx, st, &r)
	}
	if err != nil {
		return s.statusAfterError(ctx, err)
	}
	s.rewriteAfterFullDisk(ctx, st, &r)
	s.completeReport(ctx, st, &r)
	if st.isPrimary() && s.Synchronous {
		r.Sync, r.SyncBypassed = s.updateSync(st, generation)
	}
	return r.Status, nil
}

// statusAfterError returns the result of a check that failed with err. That is the status of a
// stopped server if certainly no process listens on the socket, and err otherwise.
func (s *server) statusAfterError(ctx context.Context, err error) (driver.Status, error) {
	if errors.Is(err, driver.ErrRefused) || errors.Is(err, driver.ErrBusy) {
		return driver.Status{}, err
	}
	if pid, pidErr := s.findPID(ctx); pidErr != nil || pid != 0 {
		return driver.Status{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = nil
	return driver.Status{Role: driver.RoleStopped}, nil
}

// demoteRestartedPrimary demotes a server that was restarted as a primary, and reports it as
// ineligible. It acts at once, because a replica is about to copy the server's data, which may be
// empty.
func (s *server) demoteRestartedPrimary(ctx context.Context, st serverState) (driver.Status, error) {
	const problem = "the server restarted as a writable primary and may have lost its data. " + startAdvice
	if err := s.Demote(ctx); err != nil {
		// The cause is not wrapped: the agent must stop this server even if it is only busy.
		return driver.Status{}, fmt.Errorf("the server restarted as a writable primary and may have lost its data. "+
			"The agent could not demote it, and must stop it so that no replica copies from it. %s. The demotion "+
			"failed with: %s",
			startAdvice, err.Error())
	}
	return driver.Status{
		Role:             driver.RolePrimary,
		Position:         st.position(),
		Instance:         st.runID(),
		IneligibleReason: problem,
	}, nil
}

// checkPrimary runs the checks that apply only to a primary, including the test write, and adds the
// findings to r. It returns an error if the server is busy or does not respond.
func (s *server) checkPrimary(ctx context.Context, st *serverState, r *report) error {
	if st.isLoading() {
		return fmt.Errorf("%w loading its data", driver.ErrBusy)
	}
	// A missing command is only a warning on a running primary. Replacing that primary would
	// require killing it, which can lose writes.
	if err := s.checkCommands(ctx, *st, r, r.addWarning); err != nil {
		return err
	}
	s.mu.Lock()
	promotedManually := s.manualPromotionID == st.currentPoint().history
	s.mu.Unlock()
	if promotedManually { // The test write would make the data differ from that of the real primary.
		return nil
	}
	s.disconnectStaleReplicas(ctx, *st)
	return s.testWrite(ctx, st, r)
}

// checkReplica makes a writable replica read-only again, records its position in the checkpoint
// file, and checks that the agent can run the commands for a promotion. It adds the findings to r.
func (s *server) checkReplica(ctx context.Context, st serverState, r *report) error {
	if st.isWritable() { // Safety requires this repair, so it is also made in maintenance mode.
		if err := s.control.execAll(ctx, anyRunID, setReadOnly); err != nil {
			r.markIneligible("the replica accepts writes, and the agent could not make it read-only. Set "+
				"`replica-read-only yes` manually. The agent's attempt failed: %v", err)
		}
	}
	if err := writeCheckpoint(st); err != nil {
		r.addWarning("the agent cannot save the replication position to %s. After a restart, the server may report "+
			"an outdated position. Check the free space and the permissions of that directory",
			st.resolvePath(CheckpointFile))
	}
	s.keepWriterOpen(ctx)
	return s.checkCommands(ctx, st, r, r.markIneligible)
}

// completeReport adds the role, the position and the results of all checks that change nothing on
// the server.
func (s *server) completeReport(ctx context.Context, st serverState, findings *report) {
	findings.Instance = st.runID()
	if st.isPrimary() {
		findings.Role = driver.RolePrimary
		findings.Position = st.durablePosition()
		findings.Unreachable = s.reachability.Unreachable()
		s.warnOfOtherReplicas(st, findings)
	} else {
		findings.Role = driver.RoleReplica
		findings.Position, findings.HasAllWrites = s.replicaPosition(st)
		s.describeReplica(st, findings)
	}
	findings.CurrentHistory = st.currentHistory(findings.Position)
	if cmp.Or(st.info["slave_priority"], st.settings["replica-priority"]) == "0" {
		findings.NoFailover = "the server has replica-priority 0, which excludes it from failover"
	}
	checkPersistence(st, findings)
	s.checkAddress(ctx, st, findings)
	s.checkSettings(st, findings)
	s.checkSentinels(ctx, st, findings)
	findings.StartsReadOnly = s.startsReadOnly(st)
}

// describeReplica adds the state of replication to findings: the source or the reason why the link
// is down, the apply lag, and any reason not to promote the replica.
func (s *server) describeReplica(st serverState, findings *report) {
	if st.isLoading() {
		findings.markIneligible("the server is loading its data")
	} else if st.isSyncing() {
		findings.markIneligible("the replica is receiving a full copy of the data")
	}
	if st.settings["replica-ignore-maxmemory"] == "no" && st.info.number("evicted_keys") > 0 {
		findings.NoFailover = "the replica has evicted keys that the primary may still have. " +
			"Set replica-ignore-maxmemory yes and restart the replica"
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.blockedSince.IsZero() {
		findings.ApplyLag = time.Since(s.blockedSince)
		findings.addWarning("the replica is paused and does not apply changes. To end the pause, run CLIENT UNPAUSE")
	}
	// A foreign source is a server outside the cluster. A divergence is data that may differ from
	// the primary's although the offset does not show it. A parked server is a replica of an
	// unusable address.
	switch {
	case s.hasForeignSource(st):
		findings.LinkError = fmt.Sprintf("the server replicates from %s, which is not a member of the cluster",
			st.configuredSource())
		findings.markIneligible("%s", findings.LinkError)
	case s.divergence.reason != "":
		findings.LinkError = "the replica's data may differ from the primary's until a full resync has " +
			"finished. Cause: " + s.divergence.reason
		findings.NoFailover = findings.LinkError
	case st.isLinkUp():
		findings.Source = st.sourceAddress()
	case s.wasStoppedByOperator(st):
		findings.LinkError = "An operator stopped replication. " +
			"To resume it, run REPLICAOF with the primary's address and port"
	case st.isParked() && s.wasRedirected(st):
		findings.LinkError = "replication was stopped with REPLICAOF"
	case s.linkCheck.target == st.configuredSource():
		findings.LinkError = s.linkCheck.problem
	}
}
