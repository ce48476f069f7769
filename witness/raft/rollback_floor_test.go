package raft

import (
	"encoding/json"
	"testing"
	"testing/synctest"
)

// Of five witnesses two may be put back. The first has asked and not caught up: the second must not take its short log for all that it had.
func TestFloorIsPassedOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, floor := newLab(t, nil, "a").leader(), position{Term: 9, Index: 900}
		n.recall.mu.Lock()
		n.recall.m.Floor = floor
		n.recall.mu.Unlock()
		var got recollection
		if raw, err := n.answerRecall(t.Context(), "b", nil); err != nil || json.Unmarshal(raw, &got) != nil || got.Last != floor {
			t.Errorf("%s, %v", raw, err)
		}
	})
}
