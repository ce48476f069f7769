//go:build integration

package mariadb

import (
	"testing"

	"github.com/quorate/quorate/test/pairs"
)

func TestFailsafe(t *testing.T) {
	t.Parallel()
	pairs.RunFailsafe(t, pairs.Options{Service: &service{driverKeys: "synchronous: true"}, Port: 3306, RealClock: true})
}
