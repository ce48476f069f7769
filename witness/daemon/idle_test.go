//go:build integration && linux

package daemon

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// TestIdleWritesNothing: three witnesses that nobody asks for anything write no byte
// to their disks, while whoever feeds a watchdog asks each for its health. On a busy
// machine there may be an election in between, which is no idling: there is another try.
func TestIdleWritesNothing(t *testing.T) {
	c := startTrio(t)
	written := func() (n int64) {
		t.Helper()
		_, after, _ := strings.Cut(string(must.ReadFile(t, "/proc/self/io")), "\nwrite_bytes: ")
		must.Get(fmt.Sscan(after, &n))(t)
		return n
	}
	if written() == 0 {
		t.Fatal("starting has written nothing: the directories of this test are in memory, which proves nothing")
	}
	err := errors.New("not tried")
	for try := 0; err != nil && try < 10; try++ {
		err = quiet(t, c, written)
		t.Log("half a minute: ", err)
	}
	if err != nil {
		t.Error("never half a minute without a byte")
	}
}

func quiet(t *testing.T, c *trio, written func() int64) error {
	before := written()
	for range 30 {
		for _, n := range c.nodes {
			if err := n.node.CheckHealth(t.Context()); err != nil {
				return err
			}
		}
		time.Sleep(time.Second)
	}
	if n := written() - before; n != 0 {
		return fmt.Errorf("%d bytes", n)
	}
	return nil
}
