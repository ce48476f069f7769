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

// server is the status that one member's PostgreSQL reported in response to statusSQL. Positions
// are in bytes of WAL.
type server struct {
	Member string        `json:"-"`
	Err    error         `json:"-"` // Err is set if the query failed. The reported fields are then invalid.
	At     time.Duration `json:"-"` // At is the start of the query on the test client's clock.

	System   string // System is the system identifier, which all copies of a database share.
	Standby  bool
	Timeline uint32
	History  string // History is the content of the timeline's history file.
	Position uint64 // Position is the end of the WAL that the server has on disk.
	Replayed uint64
	Marker   int64 // Marker is the counter in this witness's row of the test table.
	Delay    int64 // Delay is recovery_min_apply_delay in milliseconds.
	Paused   bool
	ReadOnly bool // ReadOnly is default_transaction_read_only, which a promotion does not change.
	Restores bool // Restores is true if the server has a restore_command.
	Senders  []sender
	Slots    []slot

	// laterSender is a standby's row in the primary's pg_stat_replication, read after this status. It
	// is set only if the standby appeared to have diverged.
	laterSender *sender
}

// sender is a row of pg_stat_replication. The lag columns are omitted, because they stop changing
// when the standby freezes.
type sender struct {
	Name, State, Sync string
	Sent, Flushed     uint64
}

// slot is a logical replication slot. The last three fields are zero before PostgreSQL 17.
type slot struct {
	Name        string `json:"slot_name"`
	Temporary   bool
	Failover    bool
	Synced      bool
	Invalidated string `json:"invalidation_reason"`
}

// statusSQL returns a member's status as JSON for the type server. For a standby, it takes the
// highest timeline that appears in the replayed test writes or in the control file. Each of these
// can be outdated, but none is ahead. The newest history file is not used, because a diverged
// standby also fetches the primary's file.
const statusSQL = `SELECT json_build_object('system', (SELECT system_identifier::text FROM pg_control_system()),
  'standby', standby, 'timeline', timeline, 'history', quorate.history(timeline::int),
  'position', CASE WHEN standby THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) ELSE pg_current_wal_flush_lsn() END - '0/0',
  'replayed', pg_last_wal_replay_lsn() - '0/0',
  'marker', (SELECT n FROM quorate.marker WHERE witness = %s),
  'delay', (SELECT setting::bigint FROM pg_settings WHERE name = 'recovery_min_apply_delay'),
  'paused', CASE WHEN standby THEN pg_is_wal_replay_paused() END,
  'readonly', current_setting('default_transaction_read_only')::bool,
  'restores', current_setting('restore_command') <> '',
  'senders', (SELECT json_agg(s) FROM (SELECT name, state, sync, sent, flushed FROM quorate.senders()) s),
  'slots', (SELECT json_agg(s) FROM pg_replication_slots s WHERE slot_type = 'logical'))
FROM pg_is_in_recovery() standby, LATERAL (SELECT CASE WHEN standby THEN greatest((SELECT max(timeline) FROM quorate.marker),
  (SELECT timeline_id FROM pg_control_checkpoint()), (SELECT min_recovery_end_timeline FROM pg_control_recovery()))
  ELSE ` + timelineSQL + ` END AS timeline) t`

// sessions caches one connection to each member. Only one goroutine at a time may query a given
// member.
type sessions struct {
	*Driver
	conns sync.Map // conns maps a member's name and address to its *pgclient.Conn.
}

func (d *Driver) newSessions() *sessions { return &sessions{Driver: d} }

func (s *sessions) close() {
	for _, conn := range s.conns.Range {
		conn.(*pgclient.Conn).Close()
	}
}

// queryValue runs a query on a member, and returns its single value. It connects first if
// necessary. The test client's timeout applies only to the login, and the query is limited by ctx
// alone.
func (s *sessions) queryValue(ctx context.Context, member, sql string) (string, error) {
	state := s.client.Node.State()
	c := state.Cluster(s.client.Cluster)
	if c == nil || c.Spec.Member(member) == nil {
		return "", fmt.Errorf("member %q is not in the cluster's configuration", member)
	}
	address := s.client.AddressOf(state, c, c.Spec.Member(member))
	cached, _ := s.conns.Load([2]string{member, address})
	conn, _ := cached.(*pgclient.Conn)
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
	result, err := conn.Query(ctx, sql)
	if err == nil && (len(result.Rows) != 1 || len(result.Rows[0]) != 1) {
		err = errors.New("the server returned an unexpected result to Quorate's query")
	}
	if err != nil {
		return "", annotateSetupError(err)
	}
	return result.Rows[0][0], nil
}

// queryStatus returns the status of a member. A failure is reported in the field Err.
func (s *sessions) queryStatus(ctx context.Context, member string) *server {
	ctx, cancel := context.WithTimeout(ctx, s.client.Timeout)
	defer cancel()
	out := &server{Member: member, At: s.client.Now()}
	text, err := s.queryValue(ctx, member, fmt.Sprintf(statusSQL, pgclient.Quote(s.client.Node.Name())))
	out.Err = err
	if err == nil {
		out.Err = json.Unmarshal([]byte(text), out)
	}
	return out
}

// surveyMembers queries the primary, and then all other members in parallel. Because of this order,
// a standby that has caught up shows no lag. While the cluster has no primary, the former primary
// is not queried.
func (s *sessions) surveyMembers(ctx context.Context) *survey {
	c := s.client.Node.State().Cluster(s.client.Cluster)
	if c == nil {
		return &survey{}
	}
	v := &survey{epoch: c.Epoch}
	if c.Primary != "" {
		primary := s.queryStatus(ctx, c.Primary)
		v.primaryAlive = primary.Err == nil && !primary.Standby
		v.primaryErr = primary.Err
		if v.primaryAlive {
			s.rememberPrimary(c.Epoch, primary)
		}
	}
	v.primary = s.lastSeenPrimary(c.Epoch)
	var group panics.Group
	for _, m := range c.Spec.Members {
		if m.Name != c.Primary && (c.Primary != "" || m.Name != c.LastPrimary) {
			standby := &server{}
			v.others = append(v.others, standby)
			group.Go(func() { *standby = *s.queryStatus(ctx, m.Name) })
		}
	}
	group.Wait()
	if v.primaryAlive {
		s.recheckDivergedStandbys(ctx, v)
	}
	v.attempts, _ = s.client.Attempts()
	v.at = s.client.Now()
	return v
}

// recheckDivergedStandbys queries the primary again if a standby appears to have diverged. The standby
// may have started to stream after the first query. See hasJustFollowed.
func (s *sessions) recheckDivergedStandbys(ctx context.Context, v *survey) {
	queryPrimary := sync.OnceValue(func() *server { return s.queryStatus(ctx, v.primary.Member) })
	for _, other := range v.others {
		if other.Err != nil || !other.Standby || checkNotDiverged(other, v.primary) == nil {
			continue
		}
		if later := queryPrimary(); later.Err == nil && !later.Standby && later.Timeline == v.primary.Timeline {
			other.laterSender = later.senderFor(other.Member)
		}
	}
}

// keepEpochs is the number of past epochs for which the last status of the primary is kept. A
// cluster's epoch increases with every promotion.
const keepEpochs = 16

// rememberPrimary stores the latest status of an epoch's primary, so that it is still known after
// that primary has failed. It forgets epochs that are older than keepEpochs.
func (d *Driver) rememberPrimary(epoch uint64, primary *server) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.primaries[epoch] = primary
	maps.DeleteFunc(d.primaries, func(old uint64, _ *server) bool { return old+keepEpochs < epoch })
}

// lastSeenPrimary returns the last status of the primary of an epoch, or nil if this witness has
// none.
func (d *Driver) lastSeenPrimary(epoch uint64) *server {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.primaries[epoch]
}

// pollMembers surveys the members at the configured interval, and stores the latest survey, until
// ctx ends.
func (d *Driver) pollMembers(ctx context.Context) {
	s := d.newSessions()
	defer s.close()
	tick := time.NewTicker(d.client.Interval)
	defer tick.Stop()
	for ctx.Err() == nil {
		v := s.surveyMembers(ctx)
		d.mu.Lock()
		d.lastSurvey = v
		d.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// recentSurvey returns the last survey of pollMembers, or nil if there is none or it is too old.
func (d *Driver) recentSurvey() *survey {
	d.mu.Lock()
	defer d.mu.Unlock()
	maxAge := d.client.Interval + 3*d.client.Timeout + synthetic.FastInterval
	if d.lastSurvey == nil || d.client.Now()-d.lastSurvey.at > maxAge {
		return nil
	}
	return d.lastSurvey
}

// IsReadOnly reports whether a member was recently seen with default_transaction_read_only. It
// never blocks, so what was seen before a promotion counts until the next survey. A plan step that
// waits for a writable primary keeps waiting while this is true for the primary.
func (d *Driver) IsReadOnly(member string) bool {
	v := d.recentSurvey()
	if v == nil {
		return false
	}
	s := cmp.Or(v.otherMember(member), v.primary)
	return s != nil && s.Member == member && s.ReadOnly
}

// StandbyLags returns the lag of each member other than the primary. It never blocks. It returns
// nil unless the members were queried recently, in this epoch, and this witness has seen the
// primary. Plans prefer these measurements to the members' own reports when they choose and check
// the member to promote.
func (d *Driver) StandbyLags() (out []recovery.StandbyLag) {
	v := d.recentSurvey()
	if v == nil || v.primary == nil {
		return nil
	}
	if c := d.client.Node.State().Cluster(d.client.Cluster); c == nil || c.Epoch != v.epoch {
		return nil
	}
	for _, s := range v.others {
		out = append(out, v.standbyLag(s))
	}
	return out
}
