package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/pgclient"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// server is what one member said of itself. Positions are bytes of WAL.
type server struct {
	Member string        `json:"-"`
	Err    error         `json:"-"` // it said nothing
	At     time.Duration `json:"-"` // of the question, by the client's clock

	System   string // identifier: the same for all copies of one database
	Standby  bool
	Timeline uint32
	History  string // the file of that timeline
	Position uint64 // what it has on disk
	Replayed uint64
	Marker   int64 // of this witness
	Delay    int64 // milliseconds: recovery_min_apply_delay
	Paused   bool
	ReadOnly bool // default_transaction_read_only is on. A promotion does not change that.
	Restores bool // it has a restore_command
	Senders  []sender
	Slots    []slot
}

// sender is a row of pg_stat_replication. Its columns of lag are left out: they stand still when the standby does.
type sender struct {
	Name, State, Sync string
	Flushed           uint64
}

// slot is a logical replication slot; the last three are false before PostgreSQL 17.
type slot struct {
	Name        string `json:"slot_name"`
	Temporary   bool
	Failover    bool
	Synced      bool
	Invalidated string `json:"invalidation_reason"`
}

// lookSQL takes the timeline of a standby from what it has replayed, of which each sign may be late and none is early. Its
// newest history file is no sign: a fork fetches that of the primary too.
const lookSQL = `SELECT json_build_object('system', (SELECT system_identifier::text FROM pg_control_system()),
  'standby', standby, 'timeline', timeline, 'history', quorate.history(timeline::int),
  'position', CASE WHEN standby THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) ELSE pg_current_wal_flush_lsn() END - '0/0',
  'replayed', pg_last_wal_replay_lsn() - '0/0',
  'marker', (SELECT n FROM quorate.marker WHERE witness = %s),
  'delay', (SELECT setting::bigint FROM pg_settings WHERE name = 'recovery_min_apply_delay'),
  'paused', CASE WHEN standby THEN pg_is_wal_replay_paused() END,
  'readonly', current_setting('default_transaction_read_only')::bool,
  'restores', current_setting('restore_command') <> '',
  'senders', (SELECT json_agg(s) FROM quorate.senders() s),
  'slots', (SELECT json_agg(s) FROM pg_replication_slots s WHERE slot_type = 'logical'))
FROM pg_is_in_recovery() standby, LATERAL (SELECT CASE WHEN standby THEN greatest((SELECT max(timeline) FROM quorate.marker),
  (SELECT timeline_id FROM pg_control_checkpoint()), (SELECT min_recovery_end_timeline FROM pg_control_recovery()))
  ELSE ` + timelineSQL + ` END AS timeline) t`

// sessions keeps a connection to each member. Each member may be asked by one goroutine at a time.
type sessions struct {
	*Driver
	conns sync.Map // *pgclient.Conn by member and address
}

func (d *Driver) sessions() *sessions { return &sessions{Driver: d} }

func (s *sessions) close() {
	for _, conn := range s.conns.Range {
		conn.(*pgclient.Conn).Close()
	}
}

// ask returns the one value of a query. Only the login has the time limit of an attempt.
func (s *sessions) ask(ctx context.Context, member, sql string) (string, error) {
	state := s.client.Node.State()
	c := state.Cluster(s.client.Cluster)
	if c == nil || c.Spec.Member(member) == nil {
		return "", fmt.Errorf("%q is not a configured member", member)
	}
	address := s.client.AddressOf(state, c, c.Spec.Member(member))
	kept, _ := s.conns.Load([2]string{member, address})
	conn, _ := kept.(*pgclient.Conn)
	if conn == nil || conn.IsClosed() {
		ctx, cancel := context.WithTimeout(ctx, s.client.Timeout)
		defer cancel()
		raw, err := s.client.Dial(ctx, "tcp", address)
		if err != nil {
			return "", err
		}
		if conn, err = pgclient.Open(ctx, raw, s.login); err != nil {
			return "", err
		}
		s.conns.Store([2]string{member, address}, conn)
	}
	answer, err := conn.Query(ctx, sql)
	if err == nil && (len(answer.Rows) != 1 || len(answer.Rows[0]) != 1) {
		err = errors.New("the server returned an unexpected query result")
	}
	if err != nil {
		return "", explained(err)
	}
	return answer.Rows[0][0], nil
}

func (s *sessions) look(ctx context.Context, member string) *server {
	ctx, cancel := context.WithTimeout(ctx, s.client.Timeout)
	defer cancel()
	out := &server{Member: member, At: s.client.Now()}
	text, err := s.ask(ctx, member, fmt.Sprintf(lookSQL, pgclient.Quote(s.client.Node.Name())))
	if out.Err = err; err == nil {
		out.Err = json.Unmarshal([]byte(text), out)
	}
	return out
}

// survey asks the holder, and then all others: a standby that has what the holder had before lacks nothing.
func (s *sessions) survey(ctx context.Context) *survey {
	c := s.client.Node.State().Cluster(s.client.Cluster)
	if c == nil {
		return &survey{}
	}
	v := &survey{epoch: c.Epoch}
	if c.Primary != "" {
		now := s.look(ctx, c.Primary)
		if v.alive, v.trouble = now.Err == nil && !now.Standby, now.Err; v.alive {
			s.remember(c.Epoch, now)
		}
	}
	v.primary = s.primary(c.Epoch)
	var group panics.Group
	for _, m := range c.Spec.Members {
		if m.Name != c.Primary && (c.Primary != "" || m.Name != c.LastPrimary) {
			standby := &server{}
			v.others = append(v.others, standby)
			group.Go(func() { *standby = *s.look(ctx, m.Name) })
		}
	}
	group.Wait()
	v.attempts, _ = s.client.Attempts()
	v.at = s.client.Now()
	return v
}

// keepEpochs is for how many epochs back the last sight of the primary is kept.
const keepEpochs = 16

func (d *Driver) remember(epoch uint64, primary *server) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.primaries[epoch] = primary
	maps.DeleteFunc(d.primaries, func(old uint64, _ *server) bool { return old+keepEpochs < epoch })
}

// primary returns the last sight of the primary of an epoch, or nil.
func (d *Driver) primary(epoch uint64) *server {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.primaries[epoch]
}

func (d *Driver) watch(ctx context.Context) {
	s := d.sessions()
	defer s.close()
	tick := time.NewTicker(d.client.Interval)
	defer tick.Stop()
	for ctx.Err() == nil {
		v := s.survey(ctx)
		d.mu.Lock()
		d.last = v
		d.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// recentSurvey returns the last survey of Run, or nil if that is too old.
func (d *Driver) recentSurvey() *survey {
	d.mu.Lock()
	defer d.mu.Unlock()
	maxAge := d.client.Interval + 2*d.client.Timeout + synthetic.FastInterval
	if d.last == nil || d.client.Now()-d.last.at > maxAge {
		return nil
	}
	return d.last
}

// IsReadOnly reports whether a member was recently seen with default_transaction_read_only. It never
// blocks, so what was seen before a promotion counts until the next survey.
func (d *Driver) IsReadOnly(member string) bool {
	v := d.recentSurvey()
	if v == nil {
		return false
	}
	s := cmp.Or(v.member(member), v.primary)
	return s != nil && s.Member == member && s.ReadOnly
}

// StandbyLags returns the lag of each member other than the primary. It never blocks. It returns nil
// unless the members were queried recently, in this epoch, and this witness has seen the primary.
func (d *Driver) StandbyLags() (out []recovery.StandbyLag) {
	v := d.recentSurvey()
	if v == nil || v.primary == nil {
		return nil
	}
	if c := d.client.Node.State().Cluster(d.client.Cluster); c == nil || c.Epoch != v.epoch {
		return nil
	}
	for _, s := range v.others {
		out = append(out, v.standby(s))
	}
	return out
}
