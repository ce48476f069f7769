package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/pgclient"
)

const (
	ruleTables = "tables.same"
	maxTables  = 20
)

func (j *job) digest(ctx context.Context, member, table string) (recovery.TableStats, error) {
	// The server must not read on for a step that is over.
	text, err := j.sessions.ask(ctx, member, fmt.Sprintf("SET LOCAL statement_timeout = %d; SELECT quorate.digest(%s)", j.Remaining.Milliseconds(), pgclient.Quote(table)))
	rows, sum, _ := strings.Cut(text, " ")
	return recovery.TableStats{Name: table, Rows: int64(number(rows)), Checksum: textutil.TruncateDetail(sum)}, err
}

// digestAll reads the named tables on the primary.
func (j *job) digestAll(ctx context.Context, member, no string) (out []recovery.TableStats) {
	for _, name := range j.tables {
		if t, err := j.digest(ctx, member, name); err != nil {
			j.find(ruleTables, no, "cannot read table %s on %s: %v", name, member, err)
		} else {
			out = append(out, t)
		}
	}
	return out
}

// before returns the tables as the last step before the move found them, and whether clients have been held back ever since.
func (j *job) before() (tables []recovery.TableStats, held bool) {
	var last *recovery.Step
	steps := j.client.Node.State().Execution(j.Execution)
	if steps == nil || j.move.Step == nil {
		return nil, false
	}
	for _, s := range steps.Steps {
		if s.Cluster == j.client.Cluster && len(s.Outcome.Tables) > 0 && s.Ended <= j.move.Step.Started && (last == nil || s.Ended >= last.Ended) {
			last = s
		}
	}
	if last == nil {
		return nil, false
	}
	for _, s := range steps.Steps {
		if s.Kind == recovery.StepDrain && s.Cluster == j.client.Cluster && s.Action == recovery.DrainBegin && s.State == recovery.Done && s.Ended <= last.Started {
			held = held || !slices.ContainsFunc(steps.Steps, func(o *recovery.Step) bool {
				return o.Kind == recovery.StepDrain && o.Endpoint == s.Endpoint && o.Action == recovery.DrainEnd && o.Started >= s.Ended
			})
		}
	}
	return last.Outcome.Tables, held
}

// compare holds each table against what it was before the move. While clients write, a difference proves nothing; then a standby
// is the next best thing to hold it against.
func (j *job) compare(ctx context.Context, v *survey, checksums bool) {
	same := func(a, b recovery.TableStats) bool {
		return a.Rows == b.Rows && (!checksums || a.Checksum == b.Checksum)
	}
	before, held := j.before()
	j.digests = j.digestAll(ctx, v.primary.Member, health.No)
	proven := 0
	for _, now := range j.digests {
		i := slices.IndexFunc(before, func(t recovery.TableStats) bool { return t.Name == now.Name })
		switch {
		case i >= 0 && same(before[i], now):
			j.find(ruleTables, health.Yes, "table %s is unchanged after the change of primary: %s", now.Name, show(now))
			proven++
		case i >= 0 && held:
			j.find(ruleTables, health.No, "table %s changed from %s to %s although clients were drained. Data was lost, or a client bypassed the drain", now.Name, show(before[i]), show(now))
		default:
			j.againstStandby(ctx, now, same)
		}
	}
	if len(j.tables) > 0 {
		j.said = append(j.said, fmt.Sprintf("%d of %s verified as unchanged", proven, textutil.FormatCount(len(j.tables), "table")))
	}
}

// againstStandby reads a table on a standby that has replayed all that was there at the first reading on the primary. A difference
// counts only if the primary still has the same afterwards.
func (j *job) againstStandby(ctx context.Context, first recovery.TableStats, same func(a, b recovery.TableStats) bool) {
	var s, primary *server
	j.await(ctx, 3*j.client.Timeout, func(v *survey) bool {
		if primary == nil && v.alive {
			primary = v.primary
		}
		if i := slices.IndexFunc(v.others, func(s *server) bool { return primary != nil && s.Delay == 0 && unjoined(s, primary) == "" }); i >= 0 {
			s = v.others[i]
		}
		return s != nil
	})
	if s == nil {
		j.find(ruleTables, health.Wait, "table %s was not verified. It has %s. Clients may have changed the table, "+
			"so it can be compared only with a replica, and no replica has caught up", first.Name, show(first))
		return
	}
	copied, err := j.digest(ctx, s.Member, first.Name)
	if err == nil && same(first, copied) {
		j.find(ruleTables, health.Yes, "table %s has %s on both %s and %s. The table was not compared with its earlier contents, because clients may have changed it", first.Name, show(first), primary.Member, s.Member)
		return
	}
	again, err2 := j.digest(ctx, primary.Member, first.Name)
	if err != nil || err2 != nil || again != first {
		cause := textutil.Either(err != nil || err2 != nil, "a further read failed", "it changed during the check")
		j.find(ruleTables, health.Wait, "table %s was not verified. It had %s at first, but %s. "+
			"Run the verify step while clients are drained", first.Name, show(first), cause)
		return
	}
	j.find(ruleTables, health.No, "table %s has %s on %s, but %s on %s at the same WAL position. One of the two copies is corrupt", first.Name, show(first), primary.Member, show(copied), s.Member)
}

func show(t recovery.TableStats) string {
	return fmt.Sprintf("%s (checksum %s)", textutil.FormatCount(int(t.Rows), "row"), t.Checksum)
}
