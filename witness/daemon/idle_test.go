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

// Three idle witnesses write nothing to disk, even while their health is checked as for a watchdog.
// On a busy machine an election may cause writes, so the test tries several times.
func TestIdleWritesNothing(t *testing.T) {
	c := startTestCluster(t)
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
		err = checkNoWritesWhileIdle(t, c, written)
		t.Log("half a minute: ", err)
	}
	if err != nil {
		t.Error("never half a minute without a byte")
	}
}

// checkNoWritesWhileIdle checks the health of each witness once a second for 30 s. It returns an
// error if a check fails or if the byte counter written increases.
func checkNoWritesWhileIdle(t *testing.T, c *testCluster, written func() int64) error {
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
