package dnssec

import (
	"context"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

// resignAfter is the age of the last DNS change at which the leader lets all
// witnesses sign their zones anew: resolvers and secondaries keep what they have for
// a while, so long before the signatures end.
const resignAfter = dnsfailover.SignatureValidity / 4

// RefreshSignatures keeps the signatures of zones fresh when nothing else changes them. The
// wall clock decides about nothing but that.
func (z *KeyManager) RefreshSignatures(_ context.Context, v witness.View, propose func(entry.Command)) {
	s := v.State
	if len(s.Config.Zones) == 0 || !z.HasFileKeys && len(s.ZoneKeys()) == 0 {
		return
	}
	// Signatures of the future, which a wrong clock has made, are not valid yet.
	if age := time.Since(time.UnixMilli(s.DNSWall)); age >= resignAfter || age <= -time.Hour {
		propose(zone.RefreshDNS{})
	}
}
