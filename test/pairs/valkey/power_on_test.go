//go:build integration

package valkey

import (
	"testing"

	"github.com/quorate/quorate/test/pairs"
)

func synchronousPair() pairs.Options {
	service := &service{settings: "appendonly yes\nappendfsync always", synchronous: true}
	return pairs.Options{Service: service, Port: port, RealClock: true}
}

func TestPowerOnAfterFailover(t *testing.T) {
	t.Parallel()
	pairs.RunPowerOnAfterFailover(t, synchronousPair())
}

// A restarted Redis server knows only the last position that the driver has stored in it. The
// replica had reported a later one, so the promotion has to wait for a comparison with the replica.
func TestPowerOnWithoutReplica(t *testing.T) {
	t.Parallel()
	pairs.RunPowerOnWithoutReplica(t, synchronousPair(), "may be missing writes")
}
