//go:build integration

package valkey

import (
	"testing"

	"github.com/quorate/quorate/test/pairs"
)

func TestFailsafe(t *testing.T) {
	t.Parallel()
	pairs.RunFailsafe(t, pairs.Options{
		Service:   &service{settings: "appendonly yes", synchronous: true},
		Port:      port,
		RealClock: true,
	})
}
