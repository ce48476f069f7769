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

// TestDSRecordInParentZone checks the query for a published DS record against a parent zone that
// NSD and Knot serve. A key counts as published only if both servers have its DS record.
func TestDSRecordInParentZone(t *testing.T) {
	const child = "child." + Apex
	var ds []string
	var keys []dnsfailover.SigningKey
	for range 2 {
		key := must.Get(dnsfailover.NewSigningKey(child, true))(t)
		text := must.Get(key.DS(child))(t)
		ds = append(ds, text)
		keys = append(keys, key)
	}
	withBothKeys := startNSD(t, child+" 300 IN NS ns.elsewhere.example.", ds[0], ds[1])
	withFirstKey := startKnot(t, child+" 300 IN NS ns.elsewhere.example.", ds[0])
	parentClient := parent.Client{Dial: new(net.Dialer).DialContext}
	servers := []string{withBothKeys.addr.String(), withFirstKey.addr.String()}
	answer, err := parentClient.CheckDSPublished(t.Context(), child, servers, keys[0].MatchesDS)
	if err != nil || answer.TTL != time.Hour || len(answer.Servers) != 2 {
		t.Errorf("the key that both name: %+v, %v", answer, err)
	}
	_, err = parentClient.CheckDSPublished(t.Context(), child, servers, keys[1].MatchesDS)
	knotProblem := servers[1] + "): the server has no DS record for the expected DNSSEC key. " +
		"It has DS records only for other keys"
	if err == nil || strings.Contains(err.Error(), servers[0]) || !strings.Contains(err.Error(), knotProblem) {
		t.Errorf("the key that only NSD names: %v", err)
	}
}
