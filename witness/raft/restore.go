package raft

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
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/raft/raftlog"
)

// recoveryFile marks a data directory whose recovery is not complete.
const recoveryFile = "recovery.json"

// recovery is what the marker holds.
type recovery struct {
	Lost      []string `json:"lost"`
	ClusterID uint64   `json:"cluster_id,omitempty"` // of the new life, from just before it is written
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
		return fmt.Errorf("cannot create the data directory, check its path and owner: %w", err)
	}
	path := filepath.Join(o.DataDir, identityFile)
	there, err := raftlog.Exists(o.DataDir)
	if _, serr := os.Stat(path); err == nil && (there || !errors.Is(serr, fs.ErrNotExist)) {
		return fmt.Errorf("data directory %s is that of a witness already: a restore takes an empty one", o.DataDir)
	}
	if err != nil {
		return fmt.Errorf("cannot look into %s: %w", o.DataDir, err)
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
		return fmt.Errorf("write the first state: %w", err)
	}
	return writeJSON(path, identity{Format: 1, Node: o.Name, Cluster: o.Cluster, Disk: randomHex(), ClusterID: s.ClusterID})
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
		return nil, errors.Join(fmt.Errorf("%s has no log: there is nothing to recover; restore a backup", o.DataDir), err)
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
		return nil, fmt.Errorf("cannot read %s, which an interrupted recovery left: %w", marker, err)
	}
	// The membership is gone by now, so the marker is all that the names can be checked
	// against.
	if !slices.Equal(r.Lost, lost) {
		return nil, fmt.Errorf("a recovery was interrupted that named %s as lost: name the same", strings.Join(r.Lost, ","))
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
			return nil, fmt.Errorf("cannot read the membership: %w", err)
		}
		if err := allNamed(had, o.Name, lost); err != nil {
			return nil, err
		}
		if err := writeJSON(marker, recovery{Lost: lost}); err != nil {
			return nil, fmt.Errorf("cannot begin: %w", err)
		}
	}
	// The last moment to give up: RecoverCluster takes no context.
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	// It applies the whole log to m, committed or not, and replaces it by a snapshot. A
	// second run finds only that snapshot, and so changes nothing.
	if err := raft.RecoverCluster(cfg, m, st.log, st.stable, st.snaps, trans, o.alone()); err != nil {
		return nil, fmt.Errorf("cannot make a cluster of this witness alone: %w", err)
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
			return fmt.Errorf("%q is no other witness of this cluster; those are %s", name, cmp.Or(strings.Join(others, ", "), "none, it goes on alone already"))
		}
	}
	if len(forgotten) > 0 {
		return fmt.Errorf("%s may still live, and the witnesses would decide twice: start this one normally if it does; if it is lost too, name it; if it shall join again, stop it, name it, and let it join with an empty disk under a new name", strings.Join(forgotten, ", "))
	}
	return nil
}
