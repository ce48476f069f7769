package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// Follow makes this server a replica of the lease holder, which is the primary. It queries the
// primary before it changes anything, because a full synchronization begins with deleting the local
// data. lost describes the writes that this server had and the primary lacks.
//
// Follow leaves a working link to the primary as it is, and does not restart replication that an
// operator has stopped. In maintenance mode, it also keeps another source that an operator has set.
func (s *server) Follow(ctx context.Context, holder driver.Holder) (lost string, err error) {
	st, err := s.readStateWithPosition(ctx)
	if err != nil {
		return "", err
	}
	if st.isPrimary() {
		if err := s.Demote(ctx); err != nil {
			return "", err
		}
		return "", errors.New(
			"the agent has just demoted this server, so replication has not started yet. The agent will retry",
		)
	}
	endpoint := s.endpointOf(holder)
	maintenance := s.clusterConfig().Maintenance
	s.mu.Lock()
	// redirected means that an operator has changed the replica's source, and stopped that an
	// operator has ended its replication. diverged has a reason if the replica's data may differ
	// from the primary's although its offset does not show it.
	redirected := s.wasRedirected(st)
	targetsHolder := s.targetsMember(st, endpoint)
	stopped := s.wasStoppedByOperator(st)
	diverged := s.divergence
	s.mu.Unlock()
	changedByOperator := redirected || diverged.reason != ""
	mayRepair := !maintenance || targetsHolder || !changedByOperator
	if stopped || !mayRepair {
		return "", nil
	}
	if targetsHolder && st.isSyncing() {
		s.recordUpstream(st.runID(), st.configuredSource(), true)
		return "", nil
	}

	primary, err := s.queryPeer(ctx, st, endpoint)
	switch {
	case err != nil && targetsHolder: // The replica keeps reconnecting, and its eligibility does not change.
		s.recordUpstream(st.runID(), st.configuredSource(), false)
		return "", nil
	case err != nil:
		return "", fmt.Errorf("the agent cannot query the primary %s. Details: %w", holder.Member, err)
	case st.isLoading():
		return "", errors.New("the server is loading its data")
	case !primary.state.isPrimary():
		return "", fmt.Errorf("cannot replicate from %s, because its server is not a primary yet", holder.Member)
	}
	if err := releaseOf(st.info).checkCanReplicate(releaseOf(primary.state.info)); err != nil {
		// The server is parked (made a replica of an unusable address), so that it cannot erase its
		// data.
		s.recordParking()
		return "", errors.Join(err, s.control.execAll(ctx, st.runID(), parkCommand))
	}
	to, routeErr := primary.replicationRoute(st)
	// Only a full synchronization repairs a divergence. It is requested once, and not in
	// maintenance mode.
	needsFullCopy := diverged.reason != "" && !diverged.resyncing && !maintenance
	if !needsFullCopy && (isConnectedTo(st, primary.state, endpoint) || st.configuredSource() == to.String()) {
		s.recordUpstream(st.runID(), st.configuredSource(), false)
		return "", nil
	}
	if routeErr != nil {
		return "", routeErr
	}
	// A replica exits when it cannot write a command, before the agent can repair its file.
	if st.cannotAppend() {
		return "", errors.New("cannot start replication until the server can write to its disk. Check the free space")
	}

	return s.switchSource(ctx, st, primary.state, holder, to, diverged, needsFullCopy)
}

// switchSource points the replica at the primary, and returns a description of the writes that the
// primary lacks. Replication deletes those writes, so they are first saved in a snapshot, unless
// the configuration allows discarding them. If needsFullCopy is set, the replica replaces all of
// its data instead of continuing from its offset.
func (s *server) switchSource(
	ctx context.Context,
	st, primary serverState,
	holder driver.Holder,
	to route,
	diverged divergence,
	needsFullCopy bool,
) (lost string, err error) {
	lost = st.describeLoss(primary, holder)
	// The replica may have accepted writes of its own, and no full synchronization has been
	// requested yet.
	if diverged.ownWrites && !diverged.resyncing {
		lost = describeOwnWrites(lost, diverged)
	}
	if lost != "" && !s.DiscardDivergedData {
		file, err := s.saveSnapshot(ctx, st, holder.Epoch)
		if err != nil {
			return "", fmt.Errorf("replication is waiting for a snapshot of this member's data. This member may have "+
				"writes that the primary %s lacks, and replication would erase them. If this persists, find out "+
				"why the snapshot is not saved. To skip the snapshot and lose those writes, set "+
				"`discard_diverged_data: true` in agent.yaml. Snapshot status: %w",
				holder.Member, err)
		}
		lost += ". The member's previous data is saved in " + file
	}
	// On a primary at maxclients, this frees a connection for the replication link.
	s.disconnectPeers()
	if needsFullCopy {
		err = s.requestFullCopy(ctx, st, to)
	} else {
		err = s.control.execAll(ctx, st.runID(), command{"REPLICAOF", to.host, to.port})
	}
	if err == nil {
		s.recordUpstream(st.runID(), to.String(), needsFullCopy)
	}
	return lost, err
}

// describeOwnWrites describes the loss of a replica that may have writes of its own. byOffset is the
// result of describeLoss. The loss is certain only if the offsets show it too.
func describeOwnWrites(byOffset string, diverged divergence) string {
	const writes = "writes that clients sent directly to the member"
	if byOffset == "" || strings.HasPrefix(byOffset, api.PossibleLossPrefix) {
		return api.PossibleLossPrefix + writes + ". Reason: " + diverged.reason
	}
	return byOffset + ". The loss may include " + writes + ". Reason: " + diverged.reason
}

// endpointOf returns the lease holder with all of its addresses, starting with the one that the
// witnesses named.
func (s *server) endpointOf(holder driver.Holder) api.Endpoint {
	endpoint := api.Endpoint{Member: holder.Member, Addresses: []string{holder.Address}, Port: holder.Port}
	for _, e := range s.clusterConfig().Peers {
		for _, address := range e.Addresses {
			if e.Member == holder.Member && address != holder.Address {
				endpoint.Addresses = append(endpoint.Addresses, address)
			}
		}
	}
	return endpoint
}

// isConnectedTo reports whether a replica has a working link to the primary.
func isConnectedTo(st, primary serverState, e api.Endpoint) bool {
	sameServer := hasAddress(e, st.sourceAddress()) && primary.listensOn(uint16(st.info.number("master_port")))
	return st.isLinkUp() && sameServer
}

// recordUpstream records the source that the agent has set or accepted for a replica, so that a
// later change by an operator can be recognized. fullCopy means that the replica's data will have
// been replaced when the link is up, which repairs any divergence.
func (s *server) recordUpstream(runID, target string, fullCopy bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.upstream.runID = runID
	s.upstream.target = target
	s.upstream.parkedByAgent = false
	s.snapshot = snapshot{}
	if fullCopy && s.divergence.reason != "" {
		s.divergence.resyncing = true
		s.manualPromotionID = ""
	}
}

// requestFullCopy makes a replica replace its data. No command does that directly, but a promotion
// gives the server a replication ID that the primary does not know. The server must not accept a
// write in that moment, so it is first made to require more replicas than it can have.
func (s *server) requestFullCopy(ctx context.Context, st serverState, to route) error {
	const toWrite, maxLag = "min-replicas-to-write", "min-replicas-max-lag"
	if err := s.control.execAll(ctx, st.runID(), setReadOnly); err != nil { // This proves that CONFIG SET is allowed.
		return err
	}
	return s.control.execAll(ctx, st.runID(),
		command{"CONFIG", "SET", toWrite, 1 << 20, maxLag, 1},
		promoteCommand,
		command{"REPLICAOF", to.host, to.port},
		command{"CONFIG", "SET", toWrite, st.settings[toWrite], maxLag, st.settings[maxLag]},
	)
}

// snapshot tracks a BGSAVE that Follow has started, for one server process and one epoch. The epoch
// is a counter that increases with every promotion in the cluster.
type snapshot struct {
	runID string
	epoch uint64
	file  string // file is empty until the save has finished.
}

// saveSnapshot saves the data under a name that the server does not overwrite, and returns the
// path. If the context ends first, the save continues and the next call waits for it.
func (s *server) saveSnapshot(ctx context.Context, st serverState, epoch uint64) (file string, err error) {
	s.mu.Lock()
	save := s.snapshot
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.snapshot = save
	}()
	if save.runID != st.runID() || save.epoch != epoch {
		bgsave := command{"BGSAVE"}
		reply, err := s.queryStale(ctx, st, bgsave)
		if err == nil {
			err = replyError(bgsave, reply)
		}
		if err != nil {
			return "", err
		}
		save = snapshot{runID: st.runID(), epoch: epoch}
	}
	if save.file != "" {
		return save.file, nil
	}
	var current serverState
	err = waitUntil(ctx, "BGSAVE is still running", func() (done bool, err error) {
		current, err = s.readState(ctx)
		return current.info["rdb_bgsave_in_progress"] == "0", err
	})
	if err != nil {
		return "", err
	}
	if current.info["rdb_last_bgsave_status"] != "ok" || current.runID() != st.runID() {
		save = snapshot{}
		return "", errors.New("BGSAVE failed. The server's log has the reason")
	}
	save.file, err = linkSnapshot(st, epoch)
	return save.file, err
}

// linkSnapshot creates a hard link with an unused name to the server's snapshot file, and returns
// its path. The link preserves the content, because the server replaces its file and never changes
// it.
func linkSnapshot(st serverState, epoch uint64) (string, error) {
	name := fmt.Sprintf("lost-before-epoch-%d.rdb", epoch)
	for n := 2; ; n++ {
		err := os.Link(st.resolvePath(st.settings["dbfilename"]), st.resolvePath(name))
		if err == nil {
			return st.resolvePath(name), nil
		}
		if !errors.Is(err, os.ErrExist) {
			return "", err
		}
		name = fmt.Sprintf("lost-before-epoch-%d-%d.rdb", epoch, n)
	}
}

// describeLoss describes the writes that this server has, or had before a restart, and the primary
// lacks. It returns an empty string if there are none. The offset at which the histories split is
// exact. The amount after it is exact only if the server has been running since then.
//
// A position maps each history (a replication ID) to an offset. holder.Base is the primary's
// position when it acquired the lease. A mark is the key in which a primary records its position,
// and which survives a restart.
func (st serverState) describeLoss(primary serverState, holder driver.Holder) string {
	own := st.position()
	// A server that has the primary's current replication ID has already been synchronized with it.
	if st.isEmpty() || own[primary.currentPoint().history] > 0 {
		return ""
	}
	primaryHas := api.Position{}
	maps.Copy(primaryHas, holder.Base)
	// The primary may have been promoted again since the witnesses reported its base. Its mark
	// lists what it had at that promotion.
	for history, offset := range primary.mark.Position {
		primaryHas[history] = max(primaryHas[history], offset)
	}
	if from := primary.previousHistoryEnd(); from.offset > 0 { // This includes what arrived after its last report.
		primaryHas[from.history] = max(primaryHas[from.history], from.offset)
	}
	// common is the last point that both servers have, in a history that they share.
	var common streamPoint
	for _, history := range slices.Sorted(maps.Keys(own)) {
		if own[history] > 0 && primaryHas[history] > common.offset {
			common = streamPoint{history, primaryHas[history]}
		}
	}
	// The latest history decides if the primary has it. An earlier history can have a higher offset,
	// or the primary may have dropped it.
	latest := cmp.Or(st.currentHistory(own), st.mark.History)
	sharesLatest := own[latest] > 0 && primaryHas[latest] > 0
	if sharesLatest {
		common = streamPoint{latest, primaryHas[latest]}
	}
	// The placeholder for unknown writes after a restart is removed. hadNothingElse accounts for
	// them: there are none if the mark was written by the current primary, if the offset is exact,
	// or if a checkpoint file has restored the exact position.
	delete(own, st.afterMarkHistory())
	hadNothingElse := st.mark.By == holder.Member || st.hasExactOffset() || st.restored != nil
	current := st.currentPoint()
	continuesCommon := current.history == common.history || st.previousHistoryEnd().history == common.history
	split := fmt.Sprintf("all writes after offset %d of replication ID %s", common.offset, common.history)
	primaryHasAll := primaryHas.Covers(own) || sharesLatest && primaryHas[latest] >= own[latest]
	switch {
	case primaryHasAll && hadNothingElse:
		return ""
	case common.history == "":
		return fmt.Sprintf("%sany key, because the agent cannot tell which writes reached the primary %s",
			api.PossibleLossPrefix, holder.Member)
	case st.hasExactOffset() && continuesCommon: // The offset continues across a promotion.
		return fmt.Sprintf("%s (exactly %d bytes)", split, current.offset-min(current.offset, common.offset))
	case own[common.history] <= common.offset:
		return api.PossibleLossPrefix + split +
			". The database on that member has restarted, so its agent cannot check whether such writes existed"
	}
	return fmt.Sprintf("%s (at least %d bytes). The exact amount is unknown, "+
		"because the database that had those writes has restarted",
		split, own[common.history]-common.offset)
}

// hasExactOffset reports whether the offset counts every write that the server ever had. A server
// that was started from a file and has not replicated since may have had more before.
func (st serverState) hasExactOffset() bool {
	transferred := st.info.number("total_net_repl_input_bytes") + st.info.number("total_net_repl_output_bytes")
	return st.hasBacklog() && st.info.number("master_repl_offset") > 0 && transferred > 0
}
