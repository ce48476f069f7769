package pdu

import (
	"errors"
	"testing"

	"github.com/gosnmp/gosnmp"

	"quorate/fencing"
	"quorate/fencing/simulated/snmppdu"
)

// A PDU that falls silent while its table is walked has not said that an outlet is missing: that would end all tries.
func TestBrokenWalkIsNoMissingOutlet(t *testing.T) {
	p := product(t, "cyberpower-epdu2/four-on-a-port")
	address := serve(t, &snmppdu.Agent{PDU: p, Change: func(request, answer *gosnmp.SnmpPacket) *gosnmp.SnmpPacket {
		if request.PDUType == gosnmp.GetBulkRequest {
			return nil
		}
		return answer
	}})
	if _, err := openDevice(t, address, p.Profile.Model, "2.3").Read(t.Context()); err == nil || errors.Is(err, fencing.ErrPermanent) {
		t.Error(err)
	}
}
