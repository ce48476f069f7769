package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/quorate/quorate/test/must"
)

// TestSplitAnywhere reads a stream of all golden vectors, split at every possible position, and
// also one byte at a time.
func TestSplitAnywhere(t *testing.T) {
	vectors := slices.Collect(maps.Values(readGoldenVectors(t)))
	stream := slices.Concat(vectors...)
	for cut := 0; cut <= len(stream); cut++ {
		in := io.MultiReader(bytes.NewReader(stream[:cut]), bytes.NewReader(stream[cut:]))
		expectMessageCount(t, in, len(vectors))
	}
	expectMessageCount(t, iotest.OneByteReader(bytes.NewReader(stream)), len(vectors))
}

func expectMessageCount(t *testing.T, in io.Reader, want int) {
	t.Helper()
	r := NewReader(in, MaxMessage)
	for n := 0; ; n++ {
		_, err := r.ReadMessage()
		if errors.Is(err, io.EOF) && n == want {
			return
		}
		if err != nil {
			t.Fatalf("frame %d of %d: %v", n, want, err)
		}
	}
}

func TestTruncatedAnywhere(t *testing.T) {
	for name, raw := range readGoldenVectors(t) {
		for cut := 1; cut < len(raw); cut++ {
			if _, err := NewReader(bytes.NewReader(raw[:cut]), MaxMessage).Next(); !errors.Is(err,
				io.ErrUnexpectedEOF) {
				t.Fatalf("%s cut at %d: %v", name, cut, err)
			}
		}
	}
}

// TestReaderDoesNotReadPastStartTLS checks that the reader leaves the bytes after STARTTLS for TLS.
func TestReaderDoesNotReadPastStartTLS(t *testing.T) {
	raw := must.Get(Append(nil, StartTLS{Seq: 2}))(t)
	in := strings.NewReader(string(raw) + "\x16\x03\x01")
	must.Get(NewReader(in, MaxMessage).Next())(t)
	if rest, _ := io.ReadAll(in); string(rest) != "\x16\x03\x01" {
		t.Errorf("left for TLS: %x", rest)
	}
}

// newZeroFrame returns a frame whose body consists of length zero bytes.
func newZeroFrame(t Type, length int) []byte {
	out := make([]byte, HeaderSize+length)
	binary.BigEndian.PutUint16(out, uint16(t))
	binary.BigEndian.PutUint32(out[2:], uint32(length))
	return out
}

func TestLimit(t *testing.T) {
	r := NewReader(bytes.NewReader(newZeroFrame(TypeNodeList, MaxMessage-HeaderSize)), MaxMessage)
	if f, err := r.Next(); err != nil || len(f.Body) != MaxMessage-HeaderSize {
		t.Errorf("a message of %d bytes: %v", MaxMessage, err)
	}

	echo, _ := Append(nil, NewEchoRequest(1))
	stream := slices.Concat(newZeroFrame(TypeNodeList, MaxMessage-HeaderSize+1), newZeroFrame(4711, 10), echo)
	r = NewReader(bytes.NewReader(stream), MaxMessage)
	var long *TooLongError
	if _, err := r.Next(); !errors.As(err, &long) || long.Length != MaxMessage+1 {
		t.Errorf("a message of %d bytes: %v", MaxMessage+1, err)
	}
	var unknown *UnsupportedError
	if _, err := r.Next(); !errors.As(err, &unknown) || unknown.Type != 4711 {
		t.Errorf("an unknown type: %v", err)
	}
	if err := r.Skip(); err != nil {
		t.Error(err)
	}
	if f, err := r.Next(); err != nil || f.Type != TypeEchoRequest {
		t.Errorf("what follows: %v, %v", f.Type, err)
	}
	if _, err := r.Next(); !errors.Is(err, io.EOF) {
		t.Errorf("the end: %v", err)
	}
}

// TestAnnouncedSizeIsNotPreallocated checks that a thousand peers that announce the largest
// message, but send only one byte of it, do not make the reader allocate the announced size.
func TestAnnouncedSizeIsNotPreallocated(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 1000 {
		head := newZeroFrame(TypeNodeList, MaxMessage-HeaderSize)[:HeaderSize+1]
		if _, err := NewReader(bytes.NewReader(head), MaxMessage).Next(); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatal(err)
		}
	}
	runtime.ReadMemStats(&after)
	// The test's own frames take 32 MiB. A reader that allocated the announced size would add
	// another 32 MiB.
	if got := after.TotalAlloc - before.TotalAlloc; got > 40<<20 {
		t.Errorf("%d bytes allocated", got)
	}
}
