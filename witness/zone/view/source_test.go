package view

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/secret"
)

// A witness that cannot decrypt a DNSSEC key retries only when the data keys change. A retry for
// each log entry would rebuild all zones and log a warning each time.
func TestZoneKeyThatCannotBeOpened(t *testing.T) {
	st := memlog.New()
	st.Must(t,
		entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, witness.Configure{Config: testConfig()},
		membership.NodeKey{Node: "w1", PublicKey: "one"}, membership.NodeKey{Node: "w2", PublicKey: "two"},
		secret.DataKey{Version: 1, Wrapped: []secret.WrappedKey{{Node: "w1", Key: "box"}}},
	)
	tries := 0
	d := &Source{Node: st, Log: slog.New(slog.DiscardHandler), Builder: &Builder{
		SigningKeys: func(s *witness.State, _ string) ([]dnsfailover.SigningKey, error) {
			if tries++; s.WrappedKey(1, "w2") == "" {
				return nil, errors.New("not sealed to w2")
			}
			return nil, nil
		},
	}}
	for range 5 {
		st.Must(t, entry.Noop{})
		d.View()
	}
	if tries != 1 {
		t.Errorf("%d tries while nothing has changed", tries)
	}
	st.Must(t, secret.AddWrappedKey{Version: 1, Node: "w2", PublicKey: "two", Key: "box"})
	for range 5 {
		st.Must(t, entry.Noop{})
		d.View()
	}
	if tries != 2 {
		t.Errorf("%d tries after the key came", tries)
	}
}
