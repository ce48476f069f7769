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

// history is a log of which each event is a note, and witnesses that sign.
type history struct {
	t testing.TB
	s *witness.State
}

func newHistory(t testing.TB, signers ...string) *history {
	h := &history{t: t, s: witness.New()}
	h.apply(entry.Bootstrap{ClusterID: 0xabc, Level: entry.MaxFeatureLevel})
	for _, name := range signers {
		h.apply(audit.SetSigningKey{Node: name, PublicKey: base64.StdEncoding.EncodeToString(private(name).Public().(ed25519.PublicKey))})
	}
	return h
}

// private is the key of a witness; tests need no secret.
func private(name string) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed([]byte(fmt.Sprintf("%-32.32s", name)))
}

func (h *history) apply(cmd entry.Command) {
	h.t.Helper()
	next, res, _ := h.s.Apply(entry.Entry{Index: h.s.Index + 1, Term: 1, Cmd: cmd, Stamp: entry.Stamp{Wall: 1_800_000_000_000 + int64(h.s.Index)*1000}})
	if res.Err != nil {
		h.t.Fatal(res.Err)
	}
	h.s = next
}

func (h *history) write(n int) {
	h.t.Helper()
	for range n {
		h.apply(audit.Note{Kind: audit.NoteResumed, Text: fmt.Sprintf("note <%d> with \"quotes\", ünïcode & more", h.s.Index)})
	}
}

// archive writes n events, and has an archive take all that it lacks.
func (h *history) archive(a *Archive, n int) {
	h.t.Helper()
	h.write(n)
	take(h.t, a, h.s)
}

func signFor(name string) func(*audit.Checkpoint) error {
	return func(c *audit.Checkpoint) error {
		key := private(name)
		c.Witness, c.KeyID = name, audit.KeyID(key.Public().(ed25519.PublicKey))
		c.Signature = base64.StdEncoding.EncodeToString(ed25519.Sign(key, c.SignedBytes()))
		return nil
	}
}

// sign lets a witness sign the newest event.
func (h *history) sign(name string) {
	h.t.Helper()
	c := audit.Checkpoint{ClusterID: fmt.Sprintf("%016x", h.s.ClusterID), Seq: h.s.LastEventSeq(), HeadHash: h.s.HeadHash(), Index: h.s.Index}
	_ = signFor(name)(&c)
	h.apply(c)
}

func endFor(name string) SignFunc {
	return func(e *Trailer) error {
		key := private(name)
		e.Witness, e.KeyID = name, audit.KeyID(key.Public().(ed25519.PublicKey))
		e.Signature = base64.StdEncoding.EncodeToString(ed25519.Sign(key, e.SignedBytes()))
		return nil
	}
}

func open(t testing.TB, dir string) *Archive {
	t.Helper()
	a := must.Get(Open(Options{Dir: dir, Witness: "w1", MaxBytes: minBytes, Sign: signFor("w1"), Log: slog.New(slog.DiscardHandler)}))(t)
	t.Cleanup(func() { _ = a.Close() })
	return a
}

func take(t testing.TB, a *Archive, s *witness.State) {
	t.Helper()
	if gap, err := a.Append(s); err != nil || gap != nil {
		t.Fatal(gap, err)
	}
}

func export(t testing.TB, a *Archive, s *witness.State, want TimeRange) []byte {
	t.Helper()
	var b bytes.Buffer
	must.NoError(t, a.Export(&b, want, SigningKeys(s), endFor("w1")))
	return b.Bytes()
}

func verify(t testing.TB, raw []byte, keys []Key) *Report {
	t.Helper()
	return must.Get(Verify(bytes.NewReader(raw), keys))(t)
}

// proven wants the export of an archive to prove all events from one to the newest.
func (h *history) proven(a *Archive, from uint64) {
	h.t.Helper()
	if r := verify(h.t, export(h.t, a, h.s, TimeRange{}), SigningKeys(h.s)); !r.IsComplete() || r.FirstSeq != from || r.LastSeq != h.s.LastEventSeq() {
		h.t.Errorf("%+v, bad %+v", r, r.FirstError)
	}
}

func TestExportProvesItself(t *testing.T) {
	h := newHistory(t, "w1", "w2")
	a := open(t, t.TempDir())
	h.write(50)
	h.sign("w2")
	h.write(10) // the checkpoint is archived after later events
	take(t, a, h.s)
	h.archive(a, 20)
	r := verify(t, export(t, a, h.s, TimeRange{}), SigningKeys(h.s))
	if !r.IsComplete() || r.FirstSeq != 1 || r.LastSeq != h.s.LastEventSeq() || r.HeadHash != h.s.HeadHash() || len(r.Signatures) != 2 || !r.Trusted {
		t.Errorf("%+v, bad %+v", r, r.FirstError)
	}
	if r := verify(t, export(t, a, h.s, TimeRange{}), nil); !r.IsComplete() || r.Trusted {
		t.Errorf("by its own keys: %+v", r)
	}
	if r := verify(t, export(t, a, h.s, TimeRange{}), []Key{}); r.IsComplete() || r.Sealed || len(r.UnknownKeys) == 0 || r.FirstError != nil {
		t.Errorf("without a trusted key: %+v", r)
	}
	part := TimeRange{Since: time.UnixMilli(1_800_000_030_000), Until: time.UnixMilli(1_800_000_040_000)}
	if r := verify(t, export(t, a, h.s, part), SigningKeys(h.s)); !r.IsComplete() || r.LastSeq-r.FirstSeq != 10 {
		t.Errorf("a part: %+v, bad %+v", r, r.FirstError)
	}
	var b bytes.Buffer
	if err := a.Export(&b, TimeRange{Since: time.Now().AddDate(100, 0, 0)}, nil, endFor("w1")); entry.ErrorCode(err) != entry.CodeNotFound {
		t.Errorf("an empty range: %v", err)
	}
}

// Whatever is done to an export, the first thing that is wrong is named.
func TestTampering(t *testing.T) {
	h := newHistory(t, "w1", "w2")
	a := open(t, t.TempDir())
	h.write(30)
	h.sign("w2")
	take(t, a, h.s)
	h.archive(a, 10)
	good := bytes.SplitAfter(export(t, a, h.s, TimeRange{}), []byte("\n"))
	good = good[:len(good)-1]
	at := func(seq int) int { // line of an event
		return slices.IndexFunc(good, func(l []byte) bool { return bytes.Contains(l, fmt.Appendf(nil, `"event":{"seq":%d,`, seq)) })
	}
	// forged changes events from seq on and makes all hashes anew, as far as anybody can.
	forged := func(lines [][]byte, seq int) [][]byte {
		var c chain
		for i, raw := range lines {
			l := must.Get(parseLine(bytes.TrimSpace(raw)))(t)
			if l.Event == nil {
				if l.Header != nil {
					c.head = l.Header.PrevHash
				}
				continue
			}
			if i == at(seq) {
				l.Event = bytes.Replace(l.Event, []byte("note"), []byte("lie"), 1)
			}
			c.head = entry.ChainHash(c.head, l.Event)
			lines[i] = eventLine(l.Event, c.head)
		}
		return lines
	}
	cases := map[string]struct {
		do  func([][]byte) [][]byte
		seq uint64 // last event that is still right
		why string
	}{
		"changed": {func(l [][]byte) [][]byte {
			l[at(9)] = bytes.Replace(l[at(9)], []byte("note"), []byte("lie"), 1)
			return l
		}, 8, "the hash of event 9 does not match"},
		"removed":                     {func(l [][]byte) [][]byte { return slices.Delete(l, at(9), at(9)+1) }, 8, "event 10 follows event 8"},
		"reordered":                   {func(l [][]byte) [][]byte { i := at(9); l[i], l[i+1] = l[i+1], l[i]; return l }, 8, "event 10 follows event 8"},
		"twice":                       {func(l [][]byte) [][]byte { return slices.Insert(l, at(9), l[at(8)]) }, 8, "event 8 appears twice"},
		"invented":                    {func(l [][]byte) [][]byte { return forged(slices.Insert(l, at(9), l[at(8)]), 30) }, 8, "event 8 appears twice"},
		"forged":                      {func(l [][]byte) [][]byte { return forged(l, 9) }, 33, "w2 signed a different hash for event 33"},
		"forged after the checkpoint": {func(l [][]byte) [][]byte { return forged(l, 40) }, 43, "w1 signed events 1 to 43"},
		"cut off":                     {func(l [][]byte) [][]byte { return l[:at(20)] }, 19, "the end record is missing"},
		"without some before the end": {func(l [][]byte) [][]byte { return slices.Delete(l, at(40), len(l)-1) }, 39, "w1 signed events 1 to 43"},
		"without the first":           {func(l [][]byte) [][]byte { return l[1:] }, 0, "start record is missing"},
		"without a checkpoint": {func(l [][]byte) [][]byte {
			return slices.DeleteFunc(l, func(l []byte) bool { return bytes.HasPrefix(l, []byte(`{"checkpoint"`)) })
		}, 43, "another line was changed"},
		"a gap instead": {func(l [][]byte) [][]byte {
			i := at(9)
			first, _ := parseLine(l[i])
			return slices.Replace(l, i, i+1, encode(Line{Gap: &Gap{From: 9, To: 9, PrevHash: first.Hash, Reason: "lost"}}))
		}, 43, "another line was changed"},
		"more after the end": {func(l [][]byte) [][]byte { return append(l, l[at(9)]) }, 43, "data after the end record"},
		"torn":               {func(l [][]byte) [][]byte { l[at(9)] = l[at(9)][:20]; return l }, 8, "not a valid audit record"},
		"empty":              {func([][]byte) [][]byte { return nil }, 0, "empty"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			lines := c.do(slices.Clone(good))
			r := verify(t, bytes.Join(lines, nil), SigningKeys(h.s))
			if r.IsComplete() || r.FirstError == nil || r.FirstError.Seq != c.seq || !strings.Contains(r.FirstError.Reason, c.why) {
				t.Errorf("%+v, bad %+v; want the fault after event %d: %s", r, r.FirstError, c.seq, c.why)
			}
		})
	}
	// Whoever makes new keys as well is found by keys that were kept elsewhere.
	var b bytes.Buffer
	must.NoError(t, a.Export(&b, TimeRange{}, SigningKeys(h.s), endFor("mallory")))
	if r := verify(t, b.Bytes(), SigningKeys(h.s)); r.IsComplete() || r.Sealed || r.VerifiedThrough != 33 {
		t.Errorf("signed by a stranger: %+v", r)
	}
}

// The archive goes on after a crash in the middle of a line, and after damage.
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
			a := open(t, dir)
			h.archive(a, 30)
			must.NoError(t, a.Close())
			must.WriteFile(t, a.path(1), cut(must.ReadFile(t, a.path(1))))
			b := open(t, dir)
			h.archive(b, 5)
			h.proven(b, 1)
		})
	}
}

// Old files go when the archive is full; what is left is proven by a signature
// at the cut.
func TestPrune(t *testing.T) {
	h := newHistory(t, "w1")
	dir := t.TempDir()
	a := open(t, dir)
	for range 60 {
		h.archive(a, 100)
		must.Get(a.Prune(time.Now()))(t)
	}
	var total int64
	files := must.Get(filepath.Glob(filepath.Join(dir, "*.jsonl")))(t)
	for _, f := range files {
		total += must.Get(os.Stat(f))(t).Size()
	}
	if a.FirstSeq() == 1 || total > minBytes+minBytes/segments*2 {
		t.Errorf("%d bytes in %d files, from event %d", total, len(files), a.FirstSeq())
	}
	h.proven(a, a.FirstSeq())
	second := bytes.Split(export(t, a, h.s, TimeRange{}), []byte("\n"))[2]
	if l, err := parseLine(second); err != nil || l.Checkpoint == nil || l.Checkpoint.Seq != a.FirstSeq()-1 {
		t.Errorf("at the cut there is %s", second)
	}
	a.opts.MaxAge = time.Minute
	if upTo, err := a.Prune(time.UnixMilli(1_800_000_000_000).AddDate(1, 0, 0)); err != nil || upTo == 0 || len(a.files) != 1 {
		t.Errorf("by age: up to %d, %v, %d files", upTo, err, len(a.files))
	}
	h.proven(a, a.FirstSeq())
}

// Events that the state has dropped are a gap that everybody sees.
func TestGap(t *testing.T) {
	h := newHistory(t, "w1")
	a := open(t, t.TempDir())
	h.archive(a, 10)
	h.apply(audit.SetSigningKey{Node: "w1", Retire: true}) // nobody waits for it
	h.write(3000)
	gap, err := a.Append(h.s)
	if err != nil || gap == nil || gap.From != 13 {
		t.Fatal(gap, err)
	}
	take(t, a, h.s)
	r := verify(t, export(t, a, h.s, TimeRange{}), SigningKeys(h.s)[:0])
	if r.FirstError != nil || len(r.Gaps) != 1 || r.IsComplete() || r.LastSeq != h.s.LastEventSeq() {
		t.Errorf("%+v, bad %+v", r, r.FirstError)
	}
}

// A disk that is full leaves the archive as it was.
func TestFullDisk(t *testing.T) {
	h := newHistory(t, "w1")
	a := open(t, t.TempDir())
	h.archive(a, 10)
	full := must.Get(os.OpenFile("/dev/full", os.O_WRONLY, 0))(t)
	disk := a.out
	a.out = full
	h.write(10)
	if _, err := a.Append(h.s); err == nil {
		t.Fatal("a full disk takes events")
	}
	if seq, _, _ := a.Position(); seq != 12 {
		t.Errorf("the archive says that it has event %d", seq)
	}
	a.out = disk
	_ = full.Close()
	take(t, a, h.s)
	h.proven(a, a.FirstSeq())
}

// After a restore the log goes on otherwise; the archive of before is kept apart.
func TestAnotherHistory(t *testing.T) {
	h := newHistory(t, "w1")
	a := open(t, t.TempDir())
	h.write(10)
	old := h.s
	h.archive(a, 10)
	h.s = old
	h.apply(audit.Note{Kind: audit.NoteDisk, Text: "another life"})
	take(t, a, old) // a state that is still read from the log says nothing yet
	h.write(15)
	if _, err := a.Append(h.s); !errors.Is(err, errElse) {
		t.Fatal(err)
	}
	to := must.Get(a.MoveAside(time.Now()))(t)
	take(t, a, h.s)
	h.proven(a, 1)
	if kept, err := os.ReadDir(to); err != nil || len(kept) != 1 {
		t.Error(kept, err)
	}
}

// fuzzSeed is a short archive with a checkpoint.
func fuzzSeed(f *testing.F) (*history, *Archive) {
	h, a := newHistory(f, "w1", "w2"), open(f, f.TempDir())
	h.write(3)
	h.sign("w2")
	take(f, a, h.s)
	return h, a
}

func FuzzVerify(f *testing.F) {
	h, a := fuzzSeed(f)
	good := export(f, a, h.s, TimeRange{})
	keys := SigningKeys(h.s)
	f.Add(good)
	for _, l := range bytes.SplitAfter(good, []byte("\n")) {
		f.Add(l)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		r := must.Get(Verify(bytes.NewReader(raw), keys))(t)
		// The last line has the time at which it was signed.
		if r.IsComplete() && !bytes.HasPrefix(raw, good[:bytes.LastIndex(good, []byte(`{"end"`))]) {
			t.Errorf("another file is proven: %q", raw)
		}
	})
}

// FuzzReplay: whatever is in a file, what is good of it stays good.
func FuzzReplay(f *testing.F) {
	_, a := fuzzSeed(f)
	good := must.ReadFile(f, a.path(1))
	f.Add(good)
	f.Add(good[:len(good)-7])
	f.Fuzz(func(t *testing.T, raw []byte) {
		b := &Archive{last: map[string]uint64{}}
		n, _, err := b.replay(bytes.NewReader(raw))
		if err != nil || n > int64(len(raw)) {
			t.Fatal(n, err)
		}
		seq := b.chain.seq
		if again, lost, err := b.replay(bytes.NewReader(raw[:n])); again != n || lost != 0 || err != nil || b.chain.seq != seq {
			t.Errorf("%d good bytes, then %d, %d lost lines: %v", n, again, lost, err)
		}
	})
}
