package consensus

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/consensus/raftlog"
	"github.com/quorate/quorate/witness/entry"
)

// recoveryFile marks a data directory whose recovery is not complete.
const recoveryFile = "recovery.json"

// recoveryMarker is the content of recoveryFile.
type recoveryMarker struct {
	LostWitnesses []string `json:"lost"`
	// ClusterID is the ID of the recovered cluster. It is set just before the recovered state is
	// written.
	ClusterID uint64 `json:"cluster_id,omitempty"`
}

// Restore initializes an empty data directory as the first witness of a cluster that starts with
// the state s. Pass the [Options] with which the witness will be started. If the call is
// interrupted, [Open] rejects the directory, which must then be emptied.
//
// The state becomes a snapshot with this witness as the only voter, and the log starts after it.
// The identity file is written last, because a directory with a log and no identity cannot be
// opened.
func Restore(o Options, s *witness.State) error {
	if err := o.setDefaultsAndValidate(); err != nil {
		return err
	}
	if err := atomicfile.MkdirAll(o.DataDir, 0o700); err != nil {
		return fmt.Errorf("cannot create the data directory. Check its path and owner. Cause: %w", err)
	}
	path := filepath.Join(o.DataDir, identityFile)
	hasLog, err := raftlog.Exists(o.DataDir)
	if _, serr := os.Stat(path); err == nil && (hasLog || !errors.Is(serr, fs.ErrNotExist)) {
		return fmt.Errorf("cannot restore into %s, because it already contains witness data. "+
			"Use an empty data directory", o.DataDir)
	}
	if err != nil {
		return fmt.Errorf("cannot read data directory %s: %w", o.DataDir, err)
	}
	st, err := openStores(&o)
	if err != nil {
		return err
	}
	// The first election must produce a term above that of the snapshot, because terms in a log
	// never decrease.
	err = st.stable.SetUint64(stableTerm, s.Term)
	if err == nil {
		err = st.writeFirstSnapshot(&o, s)
	}
	if err = errors.Join(err, st.close()); err != nil {
		return fmt.Errorf("cannot write the restored state: %w", err)
	}
	return writeJSON(path, identity{
		Format:    1,
		Node:      o.Name,
		Cluster:   o.Cluster,
		DiskID:    randomHex(),
		ClusterID: s.ClusterID,
	})
}

// writeFirstSnapshot resets the boot record, and stores s as a snapshot in which this witness is
// the only voter.
func (st *stores) writeFirstSnapshot(o *Options, s *witness.State) error {
	// The boot record describes the previous log, and would make the new one look like a rollback.
	if err := resetBootRecord(o.DataDir); err != nil {
		return err
	}
	snapshots, err := st.snaps.List() // The newest snapshot is first.
	if err != nil {
		return err
	}
	term := s.Term
	// An existing snapshot can have a higher term, from an election after the last command. Raft
	// starts from the snapshot with the highest term, so the new one must not have a lower term.
	if len(snapshots) > 0 {
		term = max(term, snapshots[0].Term)
	}
	_, trans := o.offlineRaftConfig()
	sink, err := st.snaps.Create(raft.SnapshotVersionMax, s.Index, term, o.singleVoterConfiguration(), s.Index, trans)
	if err != nil {
		return err
	}
	return snapshot{s}.Persist(sink)
}

// singleVoterConfiguration returns a Raft configuration that contains only this witness.
func (o *Options) singleVoterConfiguration() raft.Configuration {
	return raft.Configuration{
		Servers: []raft.Server{{ID: raft.ServerID(o.Name), Address: raft.ServerAddress(o.ownAddress())}},
	}
}

// ownAddress returns the address at which peers reach this witness, according to the options.
func (o *Options) ownAddress() string { return cmp.Or(o.Advertise, o.Peers[o.Name], o.Listen) }

// offlineRaftConfig returns the configuration and the transport for those Raft functions that work
// only on the stores. The transport only encodes addresses, and sends nothing.
func (o *Options) offlineRaftConfig() (*raft.Config, raft.Transport) {
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.Logger = raft.ServerID(o.Name), newHCLogger(o.Log)
	_, trans := raft.NewInmemTransport(raft.ServerAddress(o.ownAddress()))
	return cfg, trans
}

// Recover lets a stopped witness continue alone after a majority of the witnesses is permanently
// lost, and returns the new state. lost must name every other witness, because one that is
// overlooked may still be running and make conflicting decisions. change returns the entry that
// starts the new incarnation of the cluster. Uncommitted entries in the log of this witness are
// treated as committed.
//
// Recovery has two steps: Raft's RecoverCluster, and a snapshot with the new incarnation. Between
// them, the witness could lead alone with the old cluster ID and the old epochs. A marker file
// therefore keeps it from starting until both steps are done. An interrupted call can be repeated.
func Recover(
	ctx context.Context, o Options, lost []string, change func(*witness.State) (entry.Entry, error),
) (*witness.State, error) {
	if err := o.setDefaultsAndValidate(); err != nil {
		return nil, err
	}
	if hasLog, err := raftlog.Exists(o.DataDir); err != nil || !hasLog {
		return nil, errors.Join(fmt.Errorf("there is nothing to recover, because %s contains no Raft log. "+
			"Restore a backup instead", o.DataDir), err)
	}
	marker := filepath.Join(o.DataDir, recoveryFile)
	earlier, err := readRecoveryMarker(marker, lost)
	if err != nil {
		return nil, err
	}
	// claimDataDir checks that the directory is writable and belongs to this witness.
	if _, err := claimDataDir(&o); err != nil {
		return nil, err
	}
	st, err := openStores(&o) // This fails if the witness is running.
	if err != nil {
		return nil, err
	}
	// After a recovery no member is primary until it has shown itself, so it is safe to skip the
	// entry at which this witness has crashed.
	if record, err := readExistingBootRecord(o.DataDir); err == nil {
		if record.Crashed != nil {
			record.Skipped = append(record.Skipped, record.Crashed.Entry)
		}
		st.log.setSkippedEntries(record.Skipped)
	}
	s, err := st.recoverCluster(ctx, &o, lost, earlier, marker, change)
	if err = errors.Join(err, st.close()); err != nil {
		return nil, err
	}
	return s, atomicfile.Remove(marker)
}

// readRecoveryMarker returns the marker of an interrupted recovery, or nil if there is none. It
// returns an error if that recovery named other lost witnesses.
func readRecoveryMarker(marker string, lost []string) (*recoveryMarker, error) {
	raw, err := os.ReadFile(marker)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var r recoveryMarker
	if err == nil {
		err = json.Unmarshal(raw, &r)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read %s, the marker file of an interrupted recovery: %w", marker, err)
	}
	// The old Raft configuration may be gone by now, so the names can only be checked against the
	// marker.
	if !slices.Equal(r.LostWitnesses, lost) {
		return nil, fmt.Errorf("an earlier recovery was interrupted. "+
			"To complete the recovery, "+
			"run `witnessd recover` again with the same list of lost witnesses: %s", strings.Join(r.LostWitnesses, ","))
	}
	return &r, nil
}

// recoverCluster replaces the Raft configuration with this witness alone, applies the entry from
// change, and stores the result as a snapshot. marker is the path of the marker file. earlier is
// the marker of an interrupted attempt, or nil. That attempt may already have replaced the
// configuration, so lost is not compared with it again.
func (st *stores) recoverCluster(
	ctx context.Context,
	o *Options,
	lost []string,
	earlier *recoveryMarker,
	marker string,
	change func(*witness.State) (entry.Entry, error),
) (*witness.State, error) {
	cfg, trans := o.offlineRaftConfig()
	machine := newFSM()
	if earlier == nil {
		configuration, err := raft.GetConfiguration(cfg, newFSM(), st.log, st.stable, st.snaps, trans)
		if err != nil {
			return nil, fmt.Errorf("cannot read the list of witnesses from the data directory: %w", err)
		}
		if err := checkAllOthersLost(configuration, o.Name, lost); err != nil {
			return nil, err
		}
		if err := writeJSON(marker, recoveryMarker{LostWitnesses: lost}); err != nil {
			return nil, fmt.Errorf("cannot start the recovery: %w", err)
		}
	}
	// This is the last chance to cancel, because RecoverCluster takes no context.
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	// RecoverCluster applies the whole log to machine, committed or not, and replaces the log with
	// a snapshot. A second run finds only that snapshot, and changes nothing.
	onlySelf := o.singleVoterConfiguration()
	if err := raft.RecoverCluster(cfg, machine, st.log, st.stable, st.snaps, trans, onlySelf); err != nil {
		return nil, fmt.Errorf("the recovery failed while it was removing the lost witnesses. "+
			"Check the disk and run `witnessd recover` again. Cause: %w", err)
	}
	old := machine.current.Load().state
	if earlier != nil && earlier.ClusterID != 0 && earlier.ClusterID == old.ClusterID {
		return old, nil // The earlier attempt completed everything except the removal of the marker.
	}
	e, err := change(old)
	if err != nil {
		return nil, err
	}
	next, res, _ := old.Apply(e)
	if res.Err != nil {
		return nil, res.Err
	}
	// The new cluster ID is written to the marker first. A later attempt that finds this ID in the
	// state knows that the recovery is complete.
	if err := writeJSON(marker, recoveryMarker{lost, next.ClusterID}); err != nil {
		return nil, err
	}
	return next, st.writeFirstSnapshot(o, next)
}

// checkAllOthersLost returns an error unless lost names exactly the witnesses in the configuration
// other than self. Recovering while another witness still runs could cause split-brain.
//
// Nonvoters count too, because one may have been promoted by an entry that this witness lacks.
func checkAllOthersLost(configuration raft.Configuration, self string, lost []string) error {
	var others, forgotten []string
	for _, s := range configuration.Servers {
		if name := string(s.ID); name != self {
			others = append(others, name)
			if !slices.Contains(lost, name) {
				forgotten = append(forgotten, name)
			}
		}
	}
	slices.Sort(others)
	for _, name := range lost {
		if !slices.Contains(others, name) {
			return fmt.Errorf("%q is not one of the other witnesses, so it cannot be listed as lost. "+
				"The other witnesses are: %s", name, cmp.Or(strings.Join(others, ", "), "none"))
		}
	}
	if len(forgotten) > 0 {
		return fmt.Errorf("cannot recover, because the list of lost witnesses does not include %s. Recovering while "+
			"another witness still runs could cause split-brain. If the witnesses that you left out still work, you "+
			"need no recovery, so start this witness normally. Otherwise make sure that they are stopped, and add "+
			"them to --i-have-lost",
			strings.Join(forgotten, ", "))
	}
	return nil
}
