//go:build integration

package valkey

import (
	"testing"

	"github.com/quorate/quorate/test/pairs"
)

func TestReplicaRemoval(t *testing.T) {
	t.Parallel()
	pairs.RunReplicaRemoval(t, pairs.Options{
		Service:   &service{settings: "appendonly yes", synchronous: true},
		Port:      port,
		RealClock: true,
	})
}
