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

// readTableStats returns the row count and the checksum of a table on a member. The server reads
// the whole table.
func (j *job) readTableStats(ctx context.Context, member, table string) (recovery.TableStats, error) {
	// The statement timeout keeps the server from reading on after the step has ended.
	query := fmt.Sprintf("SET LOCAL statement_timeout = %d; SELECT quorate.digest(%s)",
		j.Remaining.Milliseconds(), pgclient.Quote(table))
	text, err := j.sessions.queryValue(ctx, member, query)
	rows, sum, _ := strings.Cut(text, " ")
	return recovery.TableStats{Name: table, Rows: int64(parseNumber(rows)), Checksum: textutil.TruncateDetail(sum)}, err
}

// readAllTableStats returns the statistics of the configured tables on a member. For a table that
// cannot be read, it records a finding with failVerdict instead.
func (j *job) readAllTableStats(ctx context.Context, member, failVerdict string) (out []recovery.TableStats) {
	for _, name := range j.tables {
		if t, err := j.readTableStats(ctx, member, name); err != nil {
			j.addFinding(ruleTables, failVerdict, "cannot read table %s on %s: %v", name, member, err)
		} else {
			out = append(out, t)
		}
	}
	return out
}

// tablesBeforeChange returns the table statistics from the last step that read them before the
// switchover or failover, or nil. wasDrained reports whether a drain has kept clients away ever
// since that step started, in which case the tables cannot have changed.
func (j *job) tablesBeforeChange() (tables []recovery.TableStats, wasDrained bool) {
	var last *recovery.Step
	execution := j.client.Node.State().Execution(j.Execution)
	// j.change.Step is the step that changed the primary. It is nil after an automatic failover.
	if execution == nil || j.change.Step == nil {
		return nil, false
	}
	for _, s := range execution.Steps {
		hasReadTables := s.Cluster == j.client.Cluster && len(s.Outcome.Tables) > 0
		if !hasReadTables || s.Ended > j.change.Step.Started {
			continue
		}
		if last == nil || s.Ended >= last.Ended {
			last = s
		}
	}
	if last == nil {
		return nil, false
	}
	for _, s := range execution.Steps {
		beginsDrain := s.Kind == recovery.StepDrain && s.Cluster == j.client.Cluster && s.Action == recovery.DrainBegin
		completedEarlier := s.State == recovery.Done && s.Ended <= last.Started
		if beginsDrain && completedEarlier && !hasDrainEnded(execution, s) {
			return last.Outcome.Tables, true
		}
	}
	return last.Outcome.Tables, false
}

// hasDrainEnded reports whether a later step has started to end the drain that the step begin
// started.
func hasDrainEnded(execution *recovery.Execution, begin *recovery.Step) bool {
	return slices.ContainsFunc(execution.Steps, func(s *recovery.Step) bool {
		endsDrain := s.Kind == recovery.StepDrain && s.Action == recovery.DrainEnd
		return endsDrain && s.Endpoint == begin.Endpoint && s.Started >= begin.Ended
	})
}

// verifyTables compares each configured table on the new primary with its state before the
// switchover or failover, by row count and optionally by checksum. A difference is a failure only
// if the clients were drained. Otherwise they may have changed the table, so it is compared with a
// standby instead.
func (j *job) verifyTables(ctx context.Context, v *survey, checksums bool) {
	same := func(a, b recovery.TableStats) bool {
		return a.Rows == b.Rows && (!checksums || a.Checksum == b.Checksum)
	}
	before, wasDrained := j.tablesBeforeChange()
	j.tableStats = j.readAllTableStats(ctx, v.primary.Member, health.No)
	verified := 0
	for _, current := range j.tableStats {
		i := slices.IndexFunc(before, func(t recovery.TableStats) bool { return t.Name == current.Name })
		switch {
		case i >= 0 && same(before[i], current):
			j.addFinding(ruleTables, health.Yes, "table %s is unchanged after the change of primary: %s",
				current.Name, formatTableStats(current))
			verified++
		case i >= 0 && wasDrained:
			j.addFinding(ruleTables, health.No, "table %s changed although clients were drained. It had %s, "+
				"and now has %s. "+
				"Either data was lost, or a client bypassed the drain and wrote to the table",
				current.Name, formatTableStats(before[i]), formatTableStats(current))
		default:
			j.compareWithStandby(ctx, current, same)
		}
	}
	if len(j.tables) > 0 {
		total := textutil.FormatCount(len(j.tables), "table")
		text := fmt.Sprintf("%d of %s verified as unchanged after the change of primary", verified, total)
		if verified < len(j.tables) {
			text += ". The rest could not be compared or have changed"
			if !wasDrained {
				text += ". Clients may have kept writing to them"
			}
		}
		j.summary = append(j.summary, text)
	}
}

// compareWithStandby compares first, the statistics of a table on the primary, with those on a
// standby that has replayed everything up to that reading. A difference is a failure only if the
// table on the primary is still unchanged afterwards. Otherwise the table is reported as not
// verified.
func (j *job) compareWithStandby(
	ctx context.Context, first recovery.TableStats, same func(a, b recovery.TableStats) bool,
) {
	var standby, primary *server
	j.surveyUntil(ctx, 3*j.client.Timeout, func(v *survey) bool {
		if primary == nil && v.primaryAlive {
			primary = v.primary
		}
		if primary == nil {
			return false
		}
		for _, candidate := range v.others {
			if candidate.Delay == 0 && checkRejoined(candidate, primary) == nil {
				standby = candidate
				break
			}
		}
		return standby != nil
	})
	if standby == nil {
		j.addFinding(ruleTables, health.Wait,
			"table %s was not verified, because no replica has caught up for a comparison. On the primary, the table "+
				"has %s", first.Name, formatTableStats(
				first,
			))
		return
	}
	onStandby, err := j.readTableStats(ctx, standby.Member, first.Name)
	if err == nil && same(first, onStandby) {
		j.addFinding(ruleTables, health.Yes, "table %s is consistent: it has %s on both %s and %s. "+
			"This check compares only the current copies, so it cannot detect rows lost in a failover",
			first.Name, formatTableStats(first), primary.Member, standby.Member)
		return
	}
	reread, rereadErr := j.readTableStats(ctx, primary.Member, first.Name)
	if err != nil || rereadErr != nil || reread != first {
		cause := "the table changed during the check. Run the verify step while clients are drained"
		if err != nil || rereadErr != nil {
			cause = "a query for the comparison with a replica failed. Check that both servers respond"
		}
		j.addFinding(ruleTables, health.Wait, "table %s was not verified, because %s. On the primary, the table had %s",
			first.Name, cause, formatTableStats(first))
		return
	}
	j.addFinding(ruleTables, health.No,
		"table %s differs between two members at the same WAL position. It has %s on %s, but %s on %s. One of the "+
			"two copies is corrupt",
		first.Name, formatTableStats(first), primary.Member, formatTableStats(onStandby), standby.Member)
}

func formatTableStats(t recovery.TableStats) string {
	return fmt.Sprintf("%s (checksum %s)", textutil.FormatCount(int(t.Rows), "row"), t.Checksum)
}
