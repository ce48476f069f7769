//go:build integration

package valkey

import (
	"testing"

	"quorate/test/pairs"
)

func TestCampaignSynchronous(t *testing.T) {
	sample(t)
	pairs.Campaign(t, func() pairs.Options {
		return pairs.Options{Service: &service{settings: "appendonly yes\nappendfsync always", synchronous: true}, Port: port}
	})
}

func TestCampaignAsynchronous(t *testing.T) {
	sample(t)
	pairs.Campaign(t, func() pairs.Options {
		s := &service{settings: "appendonly yes"}
		return pairs.Options{Service: s, Port: port, Exact: func(l pairs.Loss) error { return s.exact(t, l) }}
	})
}

// sample lets the small campaigns run side by side.
func sample(t *testing.T) {
	if !pairs.Full() {
		t.Parallel()
	}
}
