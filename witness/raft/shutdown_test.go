package raft

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A witness that is stopped while entries are under way ends, though hashicorp/raft
// v1.8.0 does not promise an answer to each of them.
func TestShutdownWithEntriesUnderWay(t *testing.T) {
	for round := range 10 {
		synctest.Test(t, func(t *testing.T) {
			l := newLab(t, nil, "a")
			n := l.leader()
			var asking sync.WaitGroup
			for i := range 64 {
				asking.Go(func() {
					for range 50 {
						if _, err := n.Propose(t.Context(), putCmd(fmt.Sprintf("/k/%d", i), "v", 0)); err != nil {
							return
						}
					}
				})
			}
			time.Sleep(time.Duration(round) * 5 * time.Microsecond)
			l.crash("a")
			asking.Wait()
		})
	}
}
