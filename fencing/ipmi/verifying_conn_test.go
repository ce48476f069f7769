package ipmi

import (
	"encoding/binary"
	"testing"

	"github.com/bougou/go-ipmi/pkg/types"
)

// FuzzVerifyingConn checks that no datagram causes a panic, and that none is accepted within a
// session, because the fuzzer does not have the key.
func FuzzVerifyingConn(f *testing.F) {
	packet := func(kind byte, payload int) []byte {
		p := make([]byte, offsetPayload+payload+18)
		copy(p, []byte{6, 0, 0xff, 7, authTypeRMCPPlus, kind})
		binary.LittleEndian.PutUint32(p[offsetSessionID:], 7)
		binary.LittleEndian.PutUint16(p[offsetPayloadLength:], uint16(payload))
		return p
	}
	f.Add(packet(payloadInSession, 48), byte(4))
	f.Add(packet(payloadInSession, 3), byte(4))
	f.Add(packet(payloadInSession, 0), byte(4))
	f.Add(packet(payloadRAKP1+1, 60), byte(2))
	f.Add(packet(payloadRAKP1+1, 8), byte(2))
	f.Add(packet(payloadOpenSession+1, 4), byte(1))
	f.Add([]byte{6, 0, 0xff, 7}, byte(4))
	f.Add([]byte("0"), byte(0)) // The fuzzer found this case, a datagram that arrives before any request.
	kinds := []byte{0, payloadOpenSession + 1, payloadRAKP1 + 1, payloadRAKP3 + 1, payloadInSession}
	f.Fuzz(func(t *testing.T, p []byte, kind byte) {
		g := &verifyingConn{
			suite:            allowedSuites[17],
			awaitedType:      payloadInSession,
			consoleSessionID: 7,
			k1:               make([]byte, 32),
			k2:               make([]byte, 32),
		}
		if g.acceptDatagram(p) {
			t.Errorf("%x passed without the key", p)
		}
		g.awaitedType = kinds[int(kind)%len(kinds)]
		if g.acceptDatagram(p) {
			// The library must be able to unpack every datagram that is accepted during the login.
			if err := new(types.Rmcp).Unpack(p); err != nil {
				t.Errorf("%x passed, but cannot be unpacked: %v", p, err)
			}
		}
	})
}
