package archive

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
)

// history builds a replicated state with signing witnesses and test events.
type history struct {
	t     testing.TB
	state *witness.State
}

func newHistory(t testing.TB, signers ...string) *history {
	h := &history{t: t, state: witness.New()}
	h.mustApply(entry.Bootstrap{ClusterID: 0xabc, Level: entry.MaxFeatureLevel})
	for _, name := range signers {
		h.mustApply(audit.SetSigningKey{
			Witness:   name,
			PublicKey: base64.StdEncoding.EncodeToString(privateKey(name).Public().(ed25519.PublicKey)),
		})
	}
	return h
}

// privateKey derives a witness's signing key from its name. Tests need no secret keys.
func privateKey(name string) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed([]byte(fmt.Sprintf("%-32.32s", name)))
}

func (h *history) mustApply(cmd entry.Command) {
	h.t.Helper()
	next, res, _ := h.state.Apply(entry.Entry{
		Index: h.state.Index + 1,
		Term:  1,
		Cmd:   cmd,
		Stamp: entry.Stamp{Wall: 1_800_000_000_000 + int64(h.state.Index)*1000},
	})
	if res.Err != nil {
		h.t.Fatal(res.Err)
	}
	h.state = next
}

func (h *history) emitEvents(n int) {
	h.t.Helper()
	for range n {
		h.mustApply(audit.Note{
			Kind: audit.NoteResumed,
			Text: fmt.Sprintf("note <%d> with \"quotes\", ünïcode & more", h.state.Index),
		})
	}
}

// emitAndArchive emits n events, and appends all missing events to the archive.
func (h *history) emitAndArchive(a *Archive, n int) {
	h.t.Helper()
	h.emitEvents(n)
	mustAppend(h.t, a, h.state)
}

// checkpointSigner returns a function that signs checkpoints as the named witness.
func checkpointSigner(name string) func(*audit.Checkpoint) error {
	return func(c *audit.Checkpoint) error {
		key := privateKey(name)
		c.Witness, c.KeyID = name, audit.KeyID(key.Public().(ed25519.PublicKey))
		c.Signature = base64.StdEncoding.EncodeToString(ed25519.Sign(key, c.SignedBytes()))
		return nil
	}
}

// signNewestEvent commits the named witness's checkpoint for the newest event.
func (h *history) signNewestEvent(name string) {
	h.t.Helper()
	c := audit.Checkpoint{
		ClusterID: fmt.Sprintf("%016x", h.state.ClusterID),
		Seq:       h.state.LastEventSeq(),
		HeadHash:  h.state.HeadHash(),
		Index:     h.state.Index,
	}
	_ = checkpointSigner(name)(&c)
	h.mustApply(c)
}

// trailerSigner returns a function that signs exports as the named witness.
func trailerSigner(name string) SignFunc {
	return func(e *Trailer) error {
		key := privateKey(name)
		e.Witness, e.KeyID = name, audit.KeyID(key.Public().(ed25519.PublicKey))
		e.Signature = base64.StdEncoding.EncodeToString(ed25519.Sign(key, e.SignedBytes()))
		return nil
	}
}

func openArchive(t testing.TB, dir string) *Archive {
	t.Helper()
	a := must.Get(Open(Options{
		Dir:      dir,
		Witness:  "w1",
		MaxBytes: minBytes,
		Sign:     checkpointSigner("w1"),
		Log:      slog.New(slog.DiscardHandler),
	}))(t)
	t.Cleanup(func() { _ = a.Close() })
	return a
}

// mustAppend appends the events of s to the archive, and fails the test on an error or a gap.
func mustAppend(t testing.TB, a *Archive, s *witness.State) {
	t.Helper()
	if gap, err := a.Append(s); err != nil || gap != nil {
		t.Fatal(gap, err)
	}
}

func mustExport(t testing.TB, a *Archive, s *witness.State, want TimeRange) []byte {
	t.Helper()
	var b bytes.Buffer
	must.NoError(t, a.Export(&b, want, SigningKeys(s), trailerSigner("w1")))
	return b.Bytes()
}

func mustVerify(t testing.TB, raw []byte, keys []Key) *Report {
	t.Helper()
	return must.Get(Verify(bytes.NewReader(raw), keys))(t)
}

// checkExportVerifies checks that a full export verifies, and spans the events from the given one
// to the newest.
func (h *history) checkExportVerifies(a *Archive, from uint64) {
	h.t.Helper()
	raw := mustExport(h.t, a, h.state, TimeRange{})
	r := mustVerify(h.t, raw, SigningKeys(h.state))
	if !r.IsComplete() || r.FirstSeq != from || r.LastSeq != h.state.LastEventSeq() {
		h.t.Errorf("%+v, bad %+v", r, r.FirstError)
	}
}

func TestExportVerifies(t *testing.T) {
	h := newHistory(t, "w1", "w2")
	a := openArchive(t, t.TempDir())
	h.emitEvents(50)
	h.signNewestEvent("w2")
	h.emitEvents(10) // The checkpoint is archived after these later events.
	mustAppend(t, a, h.state)
	h.emitAndArchive(a, 20)
	r := mustVerify(t, mustExport(t, a, h.state, TimeRange{}), SigningKeys(h.state))
	hasAllEvents := r.FirstSeq == 1 && r.LastSeq == h.state.LastEventSeq() && r.HeadHash == h.state.HeadHash()
	isSignedByBoth := len(r.Signatures) == 2 && r.Trusted
	if !r.IsComplete() || !hasAllEvents || !isSignedByBoth {
		t.Errorf("%+v, bad %+v", r, r.FirstError)
	}
	if r := mustVerify(t, mustExport(t, a, h.state, TimeRange{}), nil); !r.IsComplete() || r.Trusted {
		t.Errorf("by its own keys: %+v", r)
	}
	r = mustVerify(t, mustExport(t, a, h.state, TimeRange{}), []Key{})
	isAccepted := r.IsComplete() || r.Sealed
	if isAccepted || len(r.UnknownKeys) == 0 || r.FirstError != nil {
		t.Errorf("without a trusted key: %+v", r)
	}
	part := TimeRange{Since: time.UnixMilli(1_800_000_030_000), Until: time.UnixMilli(1_800_000_040_000)}
	if r := mustVerify(t, mustExport(t, a, h.state, part), SigningKeys(h.state)); !r.IsComplete() ||
		r.LastSeq-r.FirstSeq != 10 {
		t.Errorf("a part: %+v, bad %+v", r, r.FirstError)
	}
	var b bytes.Buffer
	if err := a.Export(&b, TimeRange{Since: time.Now().AddDate(100, 0, 0)}, nil, trailerSigner("w1")); entry.ErrorCode(
		err,
	) != entry.CodeNotFound {
		t.Errorf("an empty range: %v", err)
	}
}

// TestTampering checks that Verify reports the first invalid line for each kind of manipulation.
func TestTampering(t *testing.T) {
	h := newHistory(t, "w1", "w2")
	a := openArchive(t, t.TempDir())
	h.emitEvents(30)
	h.signNewestEvent("w2")
	mustAppend(t, a, h.state)
	h.emitAndArchive(a, 10)
	good := bytes.SplitAfter(mustExport(t, a, h.state, TimeRange{}), []byte("\n"))
	good = good[:len(good)-1]
	lineOf := func(seq int) int { // lineOf returns the index of an event's line.
		return slices.IndexFunc(good, func(l []byte) bool {
			return bytes.Contains(l, fmt.Appendf(nil, `"event":{"seq":%d,`, seq))
		})
	}
	// forge changes event seq and recomputes all hashes, as an attacker without a signing key
	// could.
	forge := func(lines [][]byte, seq int) [][]byte {
		var c chain
		for i, raw := range lines {
			l := must.Get(parseLine(bytes.TrimSpace(raw)))(t)
			if l.Event == nil {
				if l.Header != nil {
					c.head = l.Header.PrevHash
				}
				continue
			}
			if i == lineOf(seq) {
				l.Event = bytes.Replace(l.Event, []byte("note"), []byte("lie"), 1)
			}
			c.head = entry.ChainHash(c.head, l.Event)
			lines[i] = encodeEventLine(l.Event, c.head)
		}
		return lines
	}
	cases := map[string]struct {
		do  func([][]byte) [][]byte
		seq uint64 // seq is the last valid event.
		why string
	}{
		"changed": {func(l [][]byte) [][]byte {
			l[lineOf(9)] = bytes.Replace(l[lineOf(9)], []byte("note"), []byte("lie"), 1)
			return l
		}, 8, "the hash of event 9 does not match"},
		"removed": {
			func(l [][]byte) [][]byte { return slices.Delete(l, lineOf(9), lineOf(9)+1) },
			8,
			"event 10 follows event 8",
		},
		"reordered": {
			func(l [][]byte) [][]byte { i := lineOf(9); l[i], l[i+1] = l[i+1], l[i]; return l },
			8,
			"event 10 follows event 8",
		},
		"twice": {
			func(l [][]byte) [][]byte { return slices.Insert(l, lineOf(9), l[lineOf(8)]) },
			8,
			"event 8 appears twice",
		},
		"invented": {
			func(l [][]byte) [][]byte { return forge(slices.Insert(l, lineOf(9), l[lineOf(8)]), 30) },
			8,
			"event 8 appears twice",
		},
		"forged": {
			func(l [][]byte) [][]byte { return forge(l, 9) },
			33,
			"signature of witness w2 at event 33",
		},
		"forged after the checkpoint": {
			func(l [][]byte) [][]byte { return forge(l, 40) },
			43,
			"w1 signed events 1 to 43",
		},
		"cut off": {
			func(l [][]byte) [][]byte { return l[:lineOf(20)] },
			19,
			"the end record is missing",
		},
		"without some before the end": {
			func(l [][]byte) [][]byte { return slices.Delete(l, lineOf(40), len(l)-1) },
			39,
			"w1 signed events 1 to 43",
		},
		"without the first": {func(l [][]byte) [][]byte { return l[1:] }, 0, "header line is missing"},
		"without a checkpoint": {func(l [][]byte) [][]byte {
			return slices.DeleteFunc(l, func(l []byte) bool { return bytes.HasPrefix(l, []byte(`{"checkpoint"`)) })
		}, 43, "another line of the file was changed"},
		"a gap instead": {func(l [][]byte) [][]byte {
			i := lineOf(9)
			first, _ := parseLine(l[i])
			return slices.Replace(l, i, i+1, encodeLine(Line{
				Gap: &Gap{From: 9, To: 9, PrevHash: first.Hash, Reason: "lost"},
			}))
		}, 43, "another line of the file was changed"},
		"more after the end": {
			func(l [][]byte) [][]byte { return append(l, l[lineOf(9)]) },
			43,
			"data after the end record",
		},
		"torn": {
			func(l [][]byte) [][]byte { l[lineOf(9)] = l[lineOf(9)][:20]; return l },
			8,
			"not a valid audit record",
		},
		"empty": {func([][]byte) [][]byte { return nil }, 0, "empty"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			lines := c.do(slices.Clone(good))
			r := mustVerify(t, bytes.Join(lines, nil), SigningKeys(h.state))
			hasErrorAtSeq := r.FirstError != nil && r.FirstError.Seq == c.seq
			if r.IsComplete() || !hasErrorAtSeq || !strings.Contains(r.FirstError.Reason, c.why) {
				t.Errorf("%+v, bad %+v; want the fault after event %d: %s", r, r.FirstError, c.seq, c.why)
			}
		})
	}
	// An export that an attacker signs with a new key does not verify against the trusted keys.
	var b bytes.Buffer
	must.NoError(t, a.Export(&b, TimeRange{}, SigningKeys(h.state), trailerSigner("mallory")))
	if r := mustVerify(t, b.Bytes(), SigningKeys(h.state)); r.IsComplete() || r.Sealed || r.VerifiedThrough != 33 {
		t.Errorf("got %+v with an unknown signing key, want verification to stop at event 33", r)
	}
}

// TestTornLine checks that the archive recovers from a crash in the middle of a line, and from
// other damage.
func TestTornLine(t *testing.T) {
	for name, cut := range map[string]func(raw []byte) []byte{
		"torn":    func(raw []byte) []byte { return raw[:len(raw)-30] },
		"no line": func(raw []byte) []byte { return raw[:bytes.IndexByte(raw, '\n')] },
		"nothing": func([]byte) []byte { return nil },
		"damaged": func(raw []byte) []byte { raw[len(raw)/2] ^= 0x40; return raw },
		"zeros":   func(raw []byte) []byte { return append(raw, make([]byte, 4096)...) },
	} {
		t.Run(name, func(t *testing.T) {
			h, dir := newHistory(t, "w1"), t.TempDir()
			a := openArchive(t, dir)
			h.emitAndArchive(a, 30)
			must.NoError(t, a.Close())
			must.WriteFile(t, a.segmentPath(1), cut(must.ReadFile(t, a.segmentPath(1))))
			b := openArchive(t, dir)
			h.emitAndArchive(b, 5)
			h.checkExportVerifies(b, 1)
		})
	}
}

// TestPrune checks that old files are deleted by size and by age, and that the remaining events
// start with a signed checkpoint.
func TestPrune(t *testing.T) {
	h := newHistory(t, "w1")
	dir := t.TempDir()
	a := openArchive(t, dir)
	for range 60 {
		h.emitAndArchive(a, 100)
		must.Get(a.Prune(time.Now()))(t)
	}
	var total int64
	files := must.Get(filepath.Glob(filepath.Join(dir, "*.jsonl")))(t)
	for _, f := range files {
		total += must.Get(os.Stat(f))(t).Size()
	}
	if a.FirstSeq() == 1 || total > minBytes+minBytes/segmentsPerArchive*2 {
		t.Errorf("%d bytes in %d files, from event %d", total, len(files), a.FirstSeq())
	}
	h.checkExportVerifies(a, a.FirstSeq())
	second := bytes.Split(mustExport(t, a, h.state, TimeRange{}), []byte("\n"))[2]
	if l, err := parseLine(second); err != nil || l.Checkpoint == nil || l.Checkpoint.Seq != a.FirstSeq()-1 {
		t.Errorf("at the cut there is %s", second)
	}
	a.opts.MaxAge = time.Minute
	if upTo, err := a.Prune(time.UnixMilli(1_800_000_000_000).AddDate(1, 0, 0)); err != nil || upTo == 0 ||
		len(a.files) != 1 {
		t.Errorf("by age: up to %d, %v, %d files", upTo, err, len(a.files))
	}
	h.checkExportVerifies(a, a.FirstSeq())
}

// TestGap checks that events that the state dropped before they were archived appear as a gap in
// the export.
func TestGap(t *testing.T) {
	h := newHistory(t, "w1")
	a := openArchive(t, t.TempDir())
	h.emitAndArchive(a, 10)
	h.mustApply(audit.SetSigningKey{Witness: "w1", Retire: true}) // The state no longer keeps events for w1.
	h.emitEvents(3000)
	gap, err := a.Append(h.state)
	if err != nil || gap == nil || gap.From != 13 {
		t.Fatal(gap, err)
	}
	mustAppend(t, a, h.state)
	r := mustVerify(t, mustExport(t, a, h.state, TimeRange{}), SigningKeys(h.state)[:0])
	reportsOneGap := len(r.Gaps) == 1 && !r.IsComplete()
	if r.FirstError != nil || !reportsOneGap || r.LastSeq != h.state.LastEventSeq() {
		t.Errorf("%+v, bad %+v", r, r.FirstError)
	}
}

// TestFullDisk checks that a failed write leaves the archive unchanged.
func TestFullDisk(t *testing.T) {
	h := newHistory(t, "w1")
	a := openArchive(t, t.TempDir())
	h.emitAndArchive(a, 10)
	full := must.Get(os.OpenFile("/dev/full", os.O_WRONLY, 0))(t)
	disk := a.out
	a.out = full
	h.emitEvents(10)
	if _, err := a.Append(h.state); err == nil {
		t.Fatal("appending events to a full disk succeeded, want an error")
	}
	if seq, _, _ := a.Position(); seq != 12 {
		t.Errorf("the archive is at event %d, want 12", seq)
	}
	a.out = disk
	_ = full.Close()
	mustAppend(t, a, h.state)
	h.checkExportVerifies(a, a.FirstSeq())
}

// TestHistoryMismatch checks that an archive is moved aside when the history diverges, as after a
// restore.
func TestHistoryMismatch(t *testing.T) {
	h := newHistory(t, "w1")
	a := openArchive(t, t.TempDir())
	h.emitEvents(10)
	old := h.state
	h.emitAndArchive(a, 10)
	h.state = old
	h.mustApply(audit.Note{Kind: audit.NoteDisk, Text: "another life"})
	mustAppend(t, a, old) // An older state, as during log replay, is not a mismatch.
	h.emitEvents(15)
	if _, err := a.Append(h.state); !errors.Is(err, errHistoryMismatch) {
		t.Fatal(err)
	}
	to := must.Get(a.MoveAside(time.Now()))(t)
	mustAppend(t, a, h.state)
	h.checkExportVerifies(a, 1)
	if kept, err := os.ReadDir(to); err != nil || len(kept) != 1 {
		t.Error(kept, err)
	}
}

// newFuzzSeed returns a short archive with a checkpoint.
func newFuzzSeed(f *testing.F) (*history, *Archive) {
	h, a := newHistory(f, "w1", "w2"), openArchive(f, f.TempDir())
	h.emitEvents(3)
	h.signNewestEvent("w2")
	mustAppend(f, a, h.state)
	return h, a
}

func FuzzVerify(f *testing.F) {
	h, a := newFuzzSeed(f)
	good := mustExport(f, a, h.state, TimeRange{})
	keys := SigningKeys(h.state)
	f.Add(good)
	for _, l := range bytes.SplitAfter(good, []byte("\n")) {
		f.Add(l)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		r := must.Get(Verify(bytes.NewReader(raw), keys))(t)
		// The trailer is not compared, because it contains the signing time.
		if r.IsComplete() && !bytes.HasPrefix(raw, good[:bytes.LastIndex(good, []byte(`{"end"`))]) {
			t.Errorf("a modified file passed verification: %q", raw)
		}
	})
}

// FuzzReplay checks that the valid prefix of any file replays again without losing lines.
func FuzzReplay(f *testing.F) {
	_, a := newFuzzSeed(f)
	good := must.ReadFile(f, a.segmentPath(1))
	f.Add(good)
	f.Add(good[:len(good)-7])
	f.Fuzz(func(t *testing.T, raw []byte) {
		b := &Archive{lastCheckpointSeq: map[string]uint64{}}
		n, _, err := b.replaySegment(bytes.NewReader(raw))
		if err != nil || n > int64(len(raw)) {
			t.Fatal(n, err)
		}
		seq := b.chain.seq
		if again, lost, err := b.replaySegment(bytes.NewReader(raw[:n])); again != n || lost != 0 || err != nil {
			t.Errorf("%d good bytes, then %d, %d lost lines: %v", n, again, lost, err)
		}
		if b.chain.seq != seq {
			t.Errorf("the second replay changed the sequence number from %d to %d", seq, b.chain.seq)
		}
	})
}
