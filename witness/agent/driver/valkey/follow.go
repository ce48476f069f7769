package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// Follow queries the primary before it changes anything, because a full synchronization begins
// with deleting the local data. It leaves a working link to the primary as it is.
func (s *server) Follow(ctx context.Context, h driver.Holder) (lost string, err error) {
	st, err := s.look(ctx)
	if err != nil {
		return "", err
	}
	if st.isPrimary() {
		return "", cmp.Or(s.Demote(ctx), errors.New("the server has just been demoted, and will start replicating at the agent's next attempt"))
	}
	holder := s.endpointOf(h)
	maintenance := s.members().Maintenance
	s.mu.Lock()
	redirected := s.wasRedirected(st)
	targetsHolder := s.targetsMember(st, holder)
	stopped := s.wasStoppedByAdministrator(st)
	diverged := s.divergence
	s.mu.Unlock()
	changedByAdministrator := redirected || diverged.reason != ""
	mayRepair := !maintenance || targetsHolder || !changedByAdministrator
	if stopped || !mayRepair {
		return "", nil
	}
	if targetsHolder && st.isSyncing() {
		s.recordUpstream(st.run(), st.target(), true)
		return "", nil
	}

	primary, err := s.queryPeer(ctx, st, holder)
	switch {
	case err != nil && targetsHolder: // The replica keeps reconnecting, and is as fit as it was.
		s.recordUpstream(st.run(), st.target(), false)
		return "", nil
	case err != nil:
		return "", fmt.Errorf("the agent cannot query the primary %s at %w", h.Member, err)
	case st.isLoading():
		return "", errors.New("the server is loading its data")
	case !primary.state.isPrimary():
		return "", fmt.Errorf("cannot replicate from %s, because its server is not a primary yet", h.Member)
	}
	if err := releaseOf(st.info).checkCanReplicate(releaseOf(primary.state.info)); err != nil {
		s.recordParking()
		return "", errors.Join(err, s.control.do(ctx, st.run(), park))
	}
	to, routeErr := primary.replicationRoute(st)
	needsFullCopy := diverged.reason != "" && !diverged.resyncing && !maintenance
	if !needsFullCopy && (isConnectedTo(st, primary.state, holder) || st.target() == to.String()) {
		s.recordUpstream(st.run(), st.target(), false)
		return "", nil
	}
	if routeErr != nil {
		return "", routeErr
	}
	// A replica exits when it cannot write a command, before the agent can repair its file.
	if st.cannotAppend() {
		return "", errors.New("cannot start replication until the server can write to its disk. Check the free space")
	}

	if lost = st.describeLoss(primary.state, h); diverged.ownWrites && !diverged.resyncing {
		lost = "any writes that did not come from the primary. Such writes are possible because " + diverged.reason
	}
	if lost != "" && !s.DiscardDivergedData {
		file, err := s.saveSnapshot(ctx, st, h.Epoch)
		if err != nil {
			return "", fmt.Errorf("cannot start replication, because saving a snapshot failed. "+
				"The snapshot preserves writes that the primary %s may lack. "+
				"To discard those writes instead, set `discard_diverged_data: true` in agent.yaml. Cause: %w", h.Member, err)
		}
		lost += ". The member's previous data is saved in " + file
	}
	s.disconnectPeers()
	if needsFullCopy {
		err = s.requestFullCopy(ctx, st, to)
	} else {
		err = s.control.do(ctx, st.run(), command{"REPLICAOF", to.host, to.port})
	}
	if err == nil {
		s.recordUpstream(st.run(), to.String(), needsFullCopy)
	}
	return lost, err
}

// endpointOf returns all addresses of the holder, starting with the one that the witnesses named.
func (s *server) endpointOf(h driver.Holder) api.Endpoint {
	holder := api.Endpoint{Member: h.Member, Addresses: []string{h.Address}, Port: h.Port}
	for _, e := range s.members().Peers {
		for _, address := range e.Addresses {
			if e.Member == h.Member && address != h.Address {
				holder.Addresses = append(holder.Addresses, address)
			}
		}
	}
	return holder
}

// isConnectedTo reports whether a replica has a working link to the primary.
func isConnectedTo(st, primary state, e api.Endpoint) bool {
	sameServer := hasAddress(e, st.sourceAddress()) && primary.listensOn(uint16(st.info.number("master_port")))
	return st.isLinkUp() && sameServer
}

// recordUpstream records the source of a replica. fullCopy says that the replica's data will have
// been replaced when the link is up.
func (s *server) recordUpstream(run, target string, fullCopy bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.upstream.run = run
	s.upstream.target = target
	s.upstream.parkedByAgent = false
	s.snapshot = snapshot{}
	if fullCopy && s.divergence.reason != "" {
		s.divergence.resyncing = true
		s.strayHistory = ""
	}
}

// requestFullCopy makes a replica replace its data. No command does that directly, but a promotion
// gives the server a replication ID that the primary does not know. The server must not accept a
// write in that moment, so it is first made to require more replicas than it can have.
func (s *server) requestFullCopy(ctx context.Context, st state, to route) error {
	const toWrite, maxLag = "min-replicas-to-write", "min-replicas-max-lag"
	if err := s.control.do(ctx, st.run(), setReadOnly); err != nil { // This proves that CONFIG SET is allowed.
		return err
	}
	return s.control.do(ctx, st.run(),
		command{"CONFIG", "SET", toWrite, 1 << 20, maxLag, 1},
		promote,
		command{"REPLICAOF", to.host, to.port},
		command{"CONFIG", "SET", toWrite, st.settings[toWrite], maxLag, st.settings[maxLag]},
	)
}

// snapshot is a save that Follow has started.
type snapshot struct {
	run   string
	epoch uint64
	file  string // Empty until the save has finished.
}

// saveSnapshot saves the data under a name that the server does not overwrite. If the context ends
// first, the save continues and the next call waits for it.
func (s *server) saveSnapshot(ctx context.Context, st state, epoch uint64) (file string, err error) {
	s.mu.Lock()
	save := s.snapshot
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.snapshot = save
	}()
	if save.run != st.run() || save.epoch != epoch {
		bgsave := command{"BGSAVE"}
		reply, err := s.queryStale(ctx, st, bgsave)
		if err := cmp.Or(err, rejection(bgsave, reply)); err != nil {
			return "", err
		}
		save = snapshot{run: st.run(), epoch: epoch}
	}
	if save.file != "" {
		return save.file, nil
	}
	var now state
	err = waitUntil(ctx, "BGSAVE is still running", func() (done bool, err error) {
		now, err = s.readState(ctx)
		return now.info["rdb_bgsave_in_progress"] == "0", err
	})
	if err != nil {
		return "", err
	}
	if now.info["rdb_last_bgsave_status"] != "ok" || now.run() != st.run() {
		save = snapshot{}
		return "", errors.New("BGSAVE failed. The server's log has the reason")
	}
	save.file, err = linkSnapshot(st, epoch)
	return save.file, err
}

// linkSnapshot gives the snapshot a second name. The server replaces its file and never changes it.
func linkSnapshot(st state, epoch uint64) (string, error) {
	name := fmt.Sprintf("lost-before-epoch-%d.rdb", epoch)
	for n := 2; ; n++ {
		err := os.Link(st.path(st.settings["dbfilename"]), st.path(name))
		if err == nil {
			return st.path(name), nil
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
func (st state) describeLoss(primary state, h driver.Holder) string {
	own := st.position()
	if st.isEmpty() || own[primary.live().history] > 0 {
		return ""
	}
	has := api.Position{}
	maps.Copy(has, h.Base)
	// The primary may have been promoted again since the witnesses reported its base. Its mark lists
	// what it had at that promotion.
	for history, offset := range primary.mark.Position {
		has[history] = max(has[history], offset)
	}
	if from := primary.previous(); from.offset > 0 { // This includes what arrived after its last report.
		has[from.history] = max(has[from.history], from.offset)
	}
	var common point
	for _, history := range slices.Sorted(maps.Keys(own)) {
		if own[history] > 0 && has[history] > common.offset {
			common = point{history, has[history]}
		}
	}
	delete(own, st.beyond())
	hadNothingElse := st.mark.By == h.Member || st.hasExactOffset() || st.restored != nil
	now := st.live()
	continuesCommon := now.history == common.history || st.previous().history == common.history
	split := fmt.Sprintf("all writes after offset %d of replication ID %s", common.offset, common.history)
	switch {
	case has.Covers(own) && hadNothingElse:
		return ""
	case common.history == "":
		return fmt.Sprintf("possibly all keys. This server (position %s) has no replication history in common with %s", own, h.Member)
	case st.hasExactOffset() && continuesCommon: // The offset continues across a promotion.
		return fmt.Sprintf("%s (exactly %d bytes)", split, now.offset-min(now.offset, common.offset))
	}
	return fmt.Sprintf("possibly %s (at least %d bytes). The exact amount is unknown, because the server has restarted",
		split, own[common.history]-min(own[common.history], common.offset))
}

// hasExactOffset reports whether the offset counts every write that the server ever had. A server
// that was started from a file and has not replicated since may have had more before.
func (st state) hasExactOffset() bool {
	transferred := st.info.number("total_net_repl_input_bytes") + st.info.number("total_net_repl_output_bytes")
	return st.hasBacklog() && st.info.number("master_repl_offset") > 0 && transferred > 0
}
