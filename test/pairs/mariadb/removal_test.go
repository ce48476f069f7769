//go:build integration

package mariadb

import (
	"testing"

	"github.com/quorate/quorate/test/pairs"
)

func TestReplicaRemoval(t *testing.T) {
	t.Parallel()
	pairs.RunReplicaRemoval(t, pairs.Options{
		Service:   &service{driverKeys: "synchronous: true"},
		Port:      3306,
		RealClock: true,
	})
}
