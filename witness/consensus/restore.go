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

// recovery is what the marker holds.
type recovery struct {
	LostWitnesses []string `json:"lost"`
	ClusterID     uint64   `json:"cluster_id,omitempty"` // of the new life, from just before it is written
}

// Restore makes an empty data directory that of the first witness of a cluster,
// which begins with a state. [Options] are those with which it is started later.
// What an interrupted call leaves behind is refused by [Open]: wipe it.
//
// The state becomes a snapshot with a membership of one, and the log begins behind it. The
// identity is written last: a directory with a log and no identity does not open.
func Restore(o Options, s *witness.State) error {
	if err := o.complete(); err != nil {
		return err
	}
	if err := atomicfile.MkdirAll(o.DataDir, 0o700); err != nil {
		return fmt.Errorf("cannot create the data directory. Check its path and owner. Cause: %w", err)
	}
	path := filepath.Join(o.DataDir, identityFile)
	there, err := raftlog.Exists(o.DataDir)
	if _, serr := os.Stat(path); err == nil && (there || !errors.Is(serr, fs.ErrNotExist)) {
		return fmt.Errorf("cannot restore into %s, because it already contains witness data. Use an empty data directory", o.DataDir)
	}
	if err != nil {
		return fmt.Errorf("cannot read data directory %s: %w", o.DataDir, err)
	}
	st, err := openStores(&o)
	if err != nil {
		return err
	}
	// The first election must give a term above the snapshot's: terms in a log never fall.
	err = st.stable.SetUint64(stableTerm, s.Term)
	if err == nil {
		err = st.writeFirstSnapshot(&o, s)
	}
	if err = errors.Join(err, st.close()); err != nil {
		return fmt.Errorf("cannot write the restored state: %w", err)
	}
	return writeJSON(path, identity{Format: 1, Node: o.Name, Cluster: o.Cluster, DiskID: randomHex(), ClusterID: s.ClusterID})
}

// writeFirstSnapshot writes a snapshot after which this witness stands alone.
func (st *stores) writeFirstSnapshot(o *Options, s *witness.State) error {
	// The record is about the log that ends here, and would make the new one look like a
	// rollback.
	if err := resetBootRecord(o.DataDir); err != nil {
		return err
	}
	there, err := st.snaps.List() // the newest first
	if err != nil {
		return err
	}
	term := s.Term
	if len(there) > 0 { // of an election after the last command: raft begins with the snapshot of the highest term
		term = max(term, there[0].Term)
	}
	_, trans := o.offline()
	sink, err := st.snaps.Create(raft.SnapshotVersionMax, s.Index, term, o.alone(), s.Index, trans)
	if err != nil {
		return err
	}
	return snapshot{s}.Persist(sink)
}

func (o *Options) alone() raft.Configuration {
	return raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(o.Name), Address: raft.ServerAddress(o.ownAddress())}}}
}

func (o *Options) ownAddress() string { return cmp.Or(o.Advertise, o.Peers[o.Name], o.Listen) }

// offline returns what the functions of Raft ask for that work on the stores alone. The
// transport only encodes addresses; it sends nothing.
func (o *Options) offline() (*raft.Config, raft.Transport) {
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.Logger = raft.ServerID(o.Name), newHCLogger(o.Log)
	_, trans := raft.NewInmemTransport(raft.ServerAddress(o.ownAddress()))
	return cfg, trans
}

// Recover lets a stopped witness go on alone when a majority is lost for good. It
// must name every other witness: one that is forgotten may live, and decide
// otherwise. change makes the entry with which the new life begins. Entries that
// this witness has, and that no majority confirmed, count as confirmed.
//
// It is two steps, Raft's RecoverCluster and the snapshot with the new incarnation.
// Between them the witness could lead alone under the old cluster id and the old epochs,
// so a marker keeps it from starting until both are done.
func Recover(ctx context.Context, o Options, lost []string, change func(*witness.State) (entry.Entry, error)) (*witness.State, error) {
	if err := o.complete(); err != nil {
		return nil, err
	}
	if there, err := raftlog.Exists(o.DataDir); err != nil || !there {
		return nil, errors.Join(fmt.Errorf("there is nothing to recover, because %s contains no Raft log. Restore a backup instead", o.DataDir), err)
	}
	marker := filepath.Join(o.DataDir, recoveryFile)
	again, err := interrupted(marker, lost)
	if err != nil {
		return nil, err
	}
	if _, err := claimDataDir(&o); err != nil {
		return nil, err
	}
	st, err := openStores(&o) // refuses the log of a running witness
	if err != nil {
		return nil, err
	}
	// After a recovery no member is primary until it has shown itself, so it is safe to skip the entry
	// at which this witness has crashed.
	if record, err := readExistingBootRecord(o.DataDir); err == nil {
		if record.Crashed != nil {
			record.Skipped = append(record.Skipped, record.Crashed.Entry)
		}
		st.log.skip(record.Skipped)
	}
	s, err := st.recover(ctx, &o, lost, again, marker, change)
	if err = errors.Join(err, st.close()); err != nil {
		return nil, err
	}
	return s, atomicfile.Remove(marker)
}

// interrupted returns the recovery of which this is the second half, or nil.
func interrupted(marker string, lost []string) (*recovery, error) {
	raw, err := os.ReadFile(marker)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var r recovery
	if err == nil {
		err = json.Unmarshal(raw, &r)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read %s, the marker file of an interrupted recovery: %w", marker, err)
	}
	// The membership is gone by now, so the marker is all that the names can be checked
	// against.
	if !slices.Equal(r.LostWitnesses, lost) {
		return nil, fmt.Errorf("an earlier recovery was interrupted. To complete it, repeat it and list the same witnesses as lost: %s", strings.Join(r.LostWitnesses, ","))
	}
	return &r, nil
}

// recover does both steps. again is the marker of an earlier attempt, whose first step
// may have replaced the membership: that is not compared with lost a second time.
func (st *stores) recover(ctx context.Context, o *Options, lost []string, again *recovery, marker string, change func(*witness.State) (entry.Entry, error)) (*witness.State, error) {
	cfg, trans := o.offline()
	m := newFSM()
	if again == nil {
		had, err := raft.GetConfiguration(cfg, newFSM(), st.log, st.stable, st.snaps, trans)
		if err != nil {
			return nil, fmt.Errorf("cannot read the list of witnesses from the data directory: %w", err)
		}
		if err := allNamed(had, o.Name, lost); err != nil {
			return nil, err
		}
		if err := writeJSON(marker, recovery{LostWitnesses: lost}); err != nil {
			return nil, fmt.Errorf("cannot start the recovery: %w", err)
		}
	}
	// The last moment to give up: RecoverCluster takes no context.
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	// It applies the whole log to m, committed or not, and replaces it by a snapshot. A
	// second run finds only that snapshot, and so changes nothing.
	if err := raft.RecoverCluster(cfg, m, st.log, st.stable, st.snaps, trans, o.alone()); err != nil {
		return nil, fmt.Errorf("the recovery cannot make this witness the only witness of its cluster: %w", err)
	}
	old := m.cur.Load().state
	if again != nil && again.ClusterID != 0 && again.ClusterID == old.ClusterID {
		return old, nil // only the marker was left
	}
	e, err := change(old)
	if err != nil {
		return nil, err
	}
	next, res, _ := old.Apply(e)
	if res.Err != nil {
		return nil, res.Err
	}
	// The new id goes first: a later attempt that finds it in the state knows that all is
	// done.
	if err := writeJSON(marker, recovery{lost, next.ClusterID}); err != nil {
		return nil, err
	}
	return next, st.writeFirstSnapshot(o, next)
}

// allNamed wants every other witness among the lost ones, and nobody else.
//
// Those without a vote count, too: one may have been promoted by an entry that this
// witness lacks.
func allNamed(had raft.Configuration, self string, lost []string) error {
	var others, forgotten []string
	for _, s := range had.Servers {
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
			return fmt.Errorf("%q is not one of the other witnesses, so it cannot be listed as lost. The other witnesses are: %s", name, cmp.Or(strings.Join(others, ", "), "none"))
		}
	}
	if len(forgotten) > 0 {
		return fmt.Errorf("cannot recover unless all other witnesses are listed as lost (missing: %s). "+
			"Recovering while another witness still runs could cause split-brain. "+
			"If the unlisted witnesses still work, skip the recovery and start this witness normally. "+
			"Otherwise, stop those witnesses and list them as lost. They can later rejoin with an empty data directory and a new name", strings.Join(forgotten, ", "))
	}
	return nil
}
