package pgbackrest

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

const ruleChain = "backup.chain"

var (
	// segmentFile matches complete WAL segments, but no .partial or .backup files.
	segmentFile = regexp.MustCompile(`^([0-9A-F]{24})-[0-9a-f]{40}`)
	historyFile = regexp.MustCompile(`^[0-9A-F]{8}\.history$`)
)

// archive lists the sorted names of the WAL segments and timeline history files in one directory of
// the WAL archive.
type archive struct {
	dir                 string
	segments, histories []string
}

// listArchive lists the WAL archive of the database to which the backup belongs.
func (c *Config) listArchive(ctx context.Context, b *backup) (archive, error) {
	a := archive{dir: fmt.Sprintf("archive/%s/%s-%d", c.Stanza, b.version, b.Database.ID)}
	out, err := c.runPgBackRest(ctx, "repo-ls", c.repoFlag(), "--recurse", a.dir)
	for file := range strings.FieldsSeq(out) {
		if m := segmentFile.FindStringSubmatch(path.Base(file)); m != nil {
			a.segments = append(a.segments, m[1])
		} else if historyFile.MatchString(file) {
			a.histories = append(a.histories, file)
		}
	}
	slices.Sort(a.segments)
	slices.Sort(a.histories)
	return a, err
}

// checkWALChain checks that the archive has every WAL segment from the start of the backup to the
// end of the newest timeline. It returns the result as a finding, and the name of the last required
// segment. A gap is reported in the finding, not as an error.
func (c *Config) checkWALChain(
	ctx context.Context, b *backup,
) (finding api.TaskFinding, lastSegment string, err error) {
	a, err := c.listArchive(ctx, b)
	history := ""
	if err == nil && len(a.histories) > 0 {
		history, err = c.runPgBackRest(ctx, "repo-get", c.repoFlag(), a.dir+"/"+a.histories[len(a.histories)-1])
	}
	if err != nil {
		return finding, "", err
	}
	needed, err := a.requiredSegments(b, history)
	if err != nil {
		return finding, "", err
	}
	total := len(needed)
	lastSegment = needed[len(needed)-1]
	missing := slices.DeleteFunc(needed, func(name string) bool {
		_, has := slices.BinarySearch(a.segments, name)
		return has
	})
	finding = api.TaskFinding{
		Rule:    ruleChain,
		Inputs:  fmt.Sprintf("backup=%s segments=%d missing=%d", b.Label, total, len(missing)),
		Verdict: api.VerdictYes,
		Text: fmt.Sprintf("the WAL archive has no gaps. It has the %s that PostgreSQL wrote since the backup %s",
			textutil.FormatCount(total, "segment"), b.Label),
	}
	if len(missing) > 0 {
		finding.Verdict = api.VerdictNo
		count := textutil.FormatCount(len(missing), "segment")
		examples := textutil.JoinFirst(missing, 3)
		finding.Text = fmt.Sprintf("the WAL archive has a gap. %s %s missing (%s). The gap comes after the backup "+
			"%s. A restore of that backup would stop at the gap without an error, and the restored database would "+
			"lack all later changes",
			count, textutil.IsOrAre(len(missing)), examples, b.Label)
	}
	return finding, lastSegment, nil
}

// requiredSegments returns the names of the WAL segments that a recovery from the backup reads, in
// order. history is the content of the newest timeline's history file. It returns an error if that
// timeline does not descend from the backup.
func (a archive) requiredSegments(b *backup, history string) (names []string, err error) {
	segmentSize := b.segmentBytes()
	if segmentSize == 0 {
		return nil, errors.New("`pgbackrest info` does not report where the backup starts. " +
			"pgBackRest 2.38 or later is required")
	}
	parseName := func(name string) (timeline, number uint64) {
		var high, low uint64
		_, _ = fmt.Sscanf(name, "%8X%8X%8X", &timeline, &high, &low)
		return timeline, high*(1<<32/segmentSize) + low
	}
	backupTimeline, next := parseName(b.Archive.Start)
	newest := backupTimeline
	descends := true
	if len(a.histories) > 0 {
		newest, _ = parseName(a.histories[len(a.histories)-1][:8])
		descends = newest == backupTimeline
	}
	// Each line has an ancestor timeline, the LSN at which its child forked off, and a reason.
	for line := range strings.Lines(history) {
		var timeline uint64
		var forkLSN string
		if _, err := fmt.Sscan(line, &timeline, &forkLSN); err != nil || timeline < backupTimeline {
			continue
		}
		if timeline == backupTimeline && parseLSN(forkLSN) >= parseLSN(b.LSN.Stop) {
			descends = true
		}
		// The segment that contains the fork is read from the child timeline, which starts with a
		// copy of that segment.
		for ; next < parseLSN(forkLSN)/segmentSize; next++ {
			names = append(names, segmentName(timeline, next, segmentSize))
		}
	}
	if !descends && newest > backupTimeline {
		return nil, fmt.Errorf("the latest backup is on an abandoned timeline. "+
			"PostgreSQL has moved on to timeline %d, which "+
			"does not descend from the backup %s. A restore of that backup cannot reach the current data. "+
			"Take a new backup", newest, b.Label)
	}
	newest = max(newest, backupTimeline)
	_, last := parseName(b.Archive.Stop)
	for _, name := range a.segments {
		if timeline, number := parseName(name); timeline == newest {
			last = max(last, number)
		}
	}
	for ; next <= last; next++ {
		names = append(names, segmentName(newest, next, segmentSize))
	}
	return names, nil
}

// segmentBytes returns the size of a WAL segment in bytes, or 0 if it cannot be determined.
// pgBackRest does not report the size, but only one size maps the backup's start and stop LSNs to
// the names of its first and last segments.
func (b *backup) segmentBytes() uint64 {
	firstByte := parseLSN(b.LSN.Start)
	lastByte := parseLSN(b.LSN.Stop) - 1
	for _, shift := range []int{24, 20, 21, 22, 23, 25, 26, 27, 28, 29, 30} {
		size := uint64(1) << shift
		// The first eight characters of a name are the timeline, which is not compared.
		firstMatches := strings.HasSuffix(b.Archive.Start, segmentName(0, firstByte/size, size)[8:])
		lastMatches := strings.HasSuffix(b.Archive.Stop, segmentName(0, lastByte/size, size)[8:])
		if firstMatches && lastMatches {
			return size
		}
	}
	return 0
}

// lastParentSegment returns the name of the last WAL segment from which a timeline inherited data
// from its parent. history is the content of that timeline's history file, whose last line names
// the parent and the LSN of the fork. For a restored copy, this is the last segment that was
// replayed, which shows whether the recovery stopped before the end of the archive.
func (b *backup) lastParentSegment(history string) string {
	var timeline uint64
	var end string
	for line := range strings.Lines(history) {
		_, _ = fmt.Sscan(line, &timeline, &end)
	}
	return segmentName(timeline, (max(parseLSN(end), 1)-1)/b.segmentBytes(), b.segmentBytes())
}

// segmentName returns the file name of a WAL segment, like XLogFileName in PostgreSQL.
func segmentName(timeline, number, segmentSize uint64) string {
	return fmt.Sprintf("%08X%08X%08X", timeline, number/(1<<32/segmentSize), number%(1<<32/segmentSize))
}

// parseLSN converts a log sequence number such as "0/FE000028" to a byte position in the WAL.
func parseLSN(text string) uint64 {
	var high, low uint64
	_, _ = fmt.Sscanf(text, "%X/%X", &high, &low)
	return high<<32 | low
}
