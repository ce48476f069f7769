package raft

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A witness that is alone for an hour says so sixty times, not once a second.
func TestComplaintsAreNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := newHCLogger(slog.New(slog.NewTextHandler(&out, nil)))
		for range 3600 {
			for _, peer := range []raft.ServerID{"a", "b"} {
				log.Error("failed to make requestVote RPC", "target", raft.Server{ID: peer}, "term", 4)
			}
			time.Sleep(time.Second)
		}
		log.Error("something else")
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if len(lines) != 2*60+1 || strings.Contains(lines[0], "repeated") || !strings.Contains(lines[2], "repeated=59") {
			t.Errorf("%d lines:\n%s\n%s", len(lines), lines[0], lines[2])
		}
	})
}
