package appliance

import (
	"bufio"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
)

// Chunks are accepted only in order, so that a lost or repeated chunk cannot produce a file that
// looks complete.
func TestWriteChunkRequiresOrder(t *testing.T) {
	u := Updater{filepath.Join(t.TempDir(), "update")}
	conflict := func(offset int64) {
		t.Helper()
		if err := u.WriteChunk(offset, []byte("x")); entry.ErrorCode(err) != entry.CodeConflict {
			t.Errorf("a piece at %d: %v", offset, err)
		}
	}
	take := func(offset int64, text string) {
		t.Helper()
		must.NoError(t, u.WriteChunk(offset, []byte(text)))
	}
	conflict(7) // No upload has started.
	take(0, "an old ")
	take(7, "one that is given up")
	take(0, "new ")
	conflict(0 + 3)
	conflict(5)
	take(4, "version")
	conflict(4)
	if raw, err := os.ReadFile(u.file); err != nil || string(raw) != "new version" {
		t.Errorf("%q, %v", raw, err)
	}
}

// The trial of a version ends only when init confirms it. A refusal or an empty response does not
// end it.
func TestTrialEnds(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "update")
	l := must.Get(net.Listen("unix", socket))(t)
	defer l.Close()
	confirmed, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- WaitVersionConfirmed(t.Context(), func() { close(confirmed) }, socket, time.Millisecond)
	}()
	for _, answer := range []string{"", "refused\n", "done\n"} {
		c := must.Get(l.Accept())(t)
		select {
		case <-confirmed:
			t.Fatal("the trial is over too soon")
		default:
		}
		if line, err := bufio.NewReader(c).ReadString('\n'); line != "kept\n" {
			t.Errorf("%q, %v", line, err)
		}
		_, _ = io.WriteString(c, answer)
		_ = c.Close()
	}
	<-confirmed
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
