//go:build integration

package dns

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/dnsfailover/parent"
	"github.com/quorate/quorate/test/must"
)

// TestParents asks a parent zone that NSD and Knot serve whether it names a key.
func TestParents(t *testing.T) {
	const child = "child." + Apex
	var ds []string
	var keys []dnsfailover.SigningKey
	for range 2 {
		key := must.Get(dnsfailover.NewSigningKey(child, true))(t)
		text := must.Get(key.DS(child))(t)
		ds, keys = append(ds, text), append(keys, key)
	}
	both, one := startNSD(t, child+" 300 IN NS ns.elsewhere.example.", ds[0], ds[1]), startKnot(t, child+" 300 IN NS ns.elsewhere.example.", ds[0])
	asker := parent.Client{Dial: new(net.Dialer).DialContext}
	servers := []string{both.addr.String(), one.addr.String()}
	answer, err := asker.CheckDSPublished(t.Context(), child, servers, keys[0].MatchesDS)
	if err != nil || answer.TTL != time.Hour || len(answer.Servers) != 2 {
		t.Errorf("the key that both name: %+v, %v", answer, err)
	}
	if _, err := asker.CheckDSPublished(t.Context(), child, servers, keys[1].MatchesDS); err == nil || strings.Contains(err.Error(), servers[0]) || !strings.Contains(err.Error(), servers[1]+"): the server has DS records only for other keys") {
		t.Errorf("the key that only NSD names: %v", err)
	}
}
