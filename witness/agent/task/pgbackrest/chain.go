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
	segmentFile = regexp.MustCompile(`^([0-9A-F]{24})-[0-9a-f]{40}`) // neither .partial nor .backup
	historyFile = regexp.MustCompile(`^[0-9A-F]{8}\.history$`)
)

// archive is the names in the archive that a backup belongs to, sorted.
type archive struct {
	dir                 string
	segments, histories []string
}

func (c *Config) archive(ctx context.Context, b *backup) (archive, error) {
	a := archive{dir: fmt.Sprintf("archive/%s/%s-%d", c.Stanza, b.version, b.Database.ID)}
	out, err := c.pgbackrest(ctx, "repo-ls", c.repo(), "--recurse", a.dir)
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

// chain says whether the archive has each segment from a backup on, up to the last of the newest timeline, which it names.
func (c *Config) chain(ctx context.Context, b *backup) (f api.TaskFinding, last string, err error) {
	a, err := c.archive(ctx, b)
	history := ""
	if err == nil && len(a.histories) > 0 {
		history, err = c.pgbackrest(ctx, "repo-get", c.repo(), a.dir+"/"+a.histories[len(a.histories)-1])
	}
	if err != nil {
		return f, "", err
	}
	needed, err := a.needed(b, history)
	if err != nil {
		return f, "", err
	}
	all, last := len(needed), needed[len(needed)-1]
	missing := slices.DeleteFunc(needed, func(name string) bool { _, has := slices.BinarySearch(a.segments, name); return has })
	f = api.TaskFinding{
		Rule: ruleChain, Inputs: fmt.Sprintf("backup=%s segments=%d missing=%d", b.Label, all, len(missing)), Verdict: api.VerdictYes,
		Text: fmt.Sprintf("the WAL archive has all %s since the backup %s", textutil.FormatCount(all, "segment"), b.Label),
	}
	if len(missing) > 0 {
		f.Verdict = api.VerdictNo
		f.Text = fmt.Sprintf("the WAL archive has a gap. %s after the backup %s %s missing (%s). "+
			"A restore of that backup stops at the gap without an error",
			textutil.FormatCount(len(missing), "segment"), b.Label, textutil.IsOrAre(len(missing)), textutil.JoinFirst(missing, 3))
	}
	return f, last, nil
}

// needed returns the segments that a recovery reads, by the history file of the newest timeline.
func (a archive) needed(b *backup, history string) (names []string, err error) {
	bytes := b.segmentBytes()
	if bytes == 0 {
		return nil, errors.New("`pgbackrest info` does not report where the backup starts. pgBackRest 2.38 or later is required")
	}
	number := func(name string) (timeline, n uint64) {
		var high, low uint64
		_, _ = fmt.Sscanf(name, "%8X%8X%8X", &timeline, &high, &low)
		return timeline, high*(1<<32/bytes) + low
	}
	first, n := number(b.Archive.Start)
	newest, descends := first, true
	if len(a.histories) > 0 {
		newest, _ = number(a.histories[len(a.histories)-1][:8])
		descends = newest == first
	}
	for line := range strings.Lines(history) { // parent, the place at which it was left, a reason
		var timeline uint64
		var end string
		if _, err := fmt.Sscan(line, &timeline, &end); err != nil || timeline < first {
			continue
		}
		descends = descends || timeline == first && lsn(end) >= lsn(b.LSN.Stop)
		// The segment that has the fork is read from the child, which begins with a copy of it.
		for ; n < lsn(end)/bytes; n++ {
			names = append(names, segment(timeline, n, bytes))
		}
	}
	if !descends && newest > first {
		return nil, fmt.Errorf("the latest backup is on an abandoned timeline. PostgreSQL has moved on to timeline %d, which "+
			"does not descend from the backup %s. A restore of that backup cannot reach the current data. "+
			"Take a new backup", newest, b.Label)
	}
	newest = max(newest, first)
	_, last := number(b.Archive.Stop)
	for _, name := range a.segments {
		if timeline, at := number(name); timeline == newest {
			last = max(last, at)
		}
	}
	for ; n <= last; n++ {
		names = append(names, segment(newest, n, bytes))
	}
	return names, nil
}

// segmentBytes returns the size of a segment, or 0.
func (b *backup) segmentBytes() (bytes uint64) {
	start := lsn(b.LSN.Start)
	// The size of a segment is told nowhere, but only one fits the names of the backup's first and last.
	for _, shift := range []int{24, 20, 21, 22, 23, 25, 26, 27, 28, 29, 30} {
		if s := uint64(1) << shift; bytes == 0 && strings.HasSuffix(b.Archive.Start, segment(0, start/s, s)[8:]) && strings.HasSuffix(b.Archive.Stop, segment(0, (lsn(b.LSN.Stop)-1)/s, s)[8:]) {
			bytes = s
		}
	}
	return bytes
}

// fork returns the last segment that a timeline has anything of from its parent, by its history file.
func (b *backup) fork(history string) string {
	var timeline uint64
	var end string
	for line := range strings.Lines(history) {
		_, _ = fmt.Sscan(line, &timeline, &end)
	}
	return segment(timeline, (max(lsn(end), 1)-1)/b.segmentBytes(), b.segmentBytes())
}

// segment is PostgreSQL's XLogFileName.
func segment(timeline, n, bytes uint64) string {
	return fmt.Sprintf("%08X%08X%08X", timeline, n/(1<<32/bytes), n%(1<<32/bytes))
}

func lsn(text string) uint64 {
	var high, low uint64
	_, _ = fmt.Sscanf(text, "%X/%X", &high, &low)
	return high<<32 | low
}
