//go:build integration

package mariadb

import (
	"testing"

	"github.com/quorate/quorate/test/pairs"
)

func synchronousPair() pairs.Options {
	return pairs.Options{Service: &service{driverKeys: "synchronous: true"}, Port: 3306, RealClock: true}
}

func TestPowerOnAfterFailover(t *testing.T) {
	t.Parallel()
	pairs.RunPowerOnAfterFailover(t, synchronousPair())
}

func TestPowerOnWithoutReplica(t *testing.T) {
	t.Parallel()
	pairs.RunPowerOnWithoutReplica(t, synchronousPair(), "")
}
