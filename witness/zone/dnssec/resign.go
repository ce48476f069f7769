package dnssec

import (
	"context"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

// resignAfter is how long after the last DNS change the leader makes all witnesses sign their zones
// again. It is much shorter than the validity of a signature, because resolvers and secondary
// servers keep their copies for a while.
const resignAfter = dnsfailover.SignatureValidity / 4

// RefreshSignatures proposes to sign all zones again if no DNS change has renewed the signatures
// for resignAfter. This is the only decision that depends on the wall clock here.
func (z *KeyManager) RefreshSignatures(_ context.Context, v witness.View, propose func(entry.Command)) {
	s := v.State
	if len(s.Config.Zones) == 0 || !z.HasFileKeys && len(s.ZoneKeys()) == 0 {
		return
	}
	// DNSWall is the time of the last DNS change, from which the signatures are valid. A wrong
	// clock may have dated them in the future, so that they are not valid yet.
	if age := time.Since(time.UnixMilli(s.DNSWall)); age >= resignAfter || age <= -time.Hour {
		propose(zone.RefreshDNS{})
	}
}
