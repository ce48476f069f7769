//go:build integration

package fencing

import (
	"net"
	"sync"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// relay is a UDP proxy in front of a PDU. It counts the Set requests of SNMP versions 1 and 2c, and
// can drop the responses to them.
type relay struct {
	clientConn *net.UDPConn
	workers    sync.WaitGroup

	mu              sync.Mutex
	setCount        int
	responsesToDrop int // responsesToDrop is the number of future Set requests whose responses are dropped.
	pduConn         *net.UDPConn
	client          *net.UDPAddr
	droppedIDs      map[string]bool // droppedIDs holds the request IDs whose responses are dropped.
}

// startRelay starts a relay in front of the PDU. The relay stops when the test ends.
func startRelay(t *testing.T, p *pdu) *relay {
	t.Helper()
	front := must.Get(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	back := must.Get(net.DialUDP("udp", nil, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: p.port}))(t)
	r := &relay{clientConn: front, pduConn: back, droppedIDs: map[string]bool{}}
	r.workers.Go(r.forwardRequests)
	r.workers.Go(r.forwardResponses)
	t.Cleanup(func() {
		_ = front.Close()
		_ = back.Close()
		r.workers.Wait()
	})
	return r
}

func (r *relay) address() string { return r.clientConn.LocalAddr().String() }

func (r *relay) countSets() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.setCount
}

// dropSetResponses makes the relay drop the responses to the next n Set requests.
func (r *relay) dropSetResponses(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.responsesToDrop = n
}

// forwardRequests passes packets from the client to the PDU until the connection is closed. It
// counts the Set requests, and marks those whose responses are to be dropped.
func (r *relay) forwardRequests() {
	buf := make([]byte, 65536)
	for {
		n, from, err := r.clientConn.ReadFromUDP(buf)
		if err != nil {
			return
		}
		kind, id := parseSNMPHeader(buf[:n])
		r.mu.Lock()
		r.client = from
		if kind == 0xa3 { // SetRequest-PDU
			r.setCount++
			if r.responsesToDrop > 0 {
				r.responsesToDrop--
				r.droppedIDs[id] = true
			}
		}
		r.mu.Unlock()
		_, _ = r.pduConn.Write(buf[:n])
	}
}

// forwardResponses passes packets from the PDU to the client until the connection is closed, except
// for the responses that are marked to be dropped.
func (r *relay) forwardResponses() {
	buf := make([]byte, 65536)
	for {
		n, err := r.pduConn.Read(buf)
		if err != nil {
			return
		}
		_, id := parseSNMPHeader(buf[:n])
		r.mu.Lock()
		to, lost := r.client, r.droppedIDs[id]
		r.mu.Unlock()
		if to != nil && !lost {
			_, _ = r.clientConn.WriteToUDP(buf[:n], to)
		}
	}
}

// parseSNMPHeader returns the BER tag of the protocol data unit and the request ID from a message
// of SNMP version 1 or 2c. The message has this layout:
//
//	SEQUENCE { version, community, PDU { id, … } }
func parseSNMPHeader(packet []byte) (tag byte, id string) {
	// readValue returns the tag and the content of the next BER value, and advances packet past it.
	readValue := func() (byte, []byte) {
		if len(packet) < 2 {
			return 0, nil
		}
		kind, size, headerSize := packet[0], int(packet[1]), 2
		if size > 0x80 {
			octets := size - 0x80
			if len(packet) < headerSize+octets {
				return 0, nil
			}
			size = 0
			for _, b := range packet[headerSize : headerSize+octets] {
				size = size<<8 | int(b)
			}
			headerSize += octets
		}
		if len(packet) < headerSize+size {
			return 0, nil
		}
		value := packet[headerSize : headerSize+size]
		packet = packet[headerSize+size:]
		return kind, value
	}
	_, message := readValue()
	if message == nil {
		return 0, ""
	}
	packet = message
	readValue() // version
	readValue() // community
	tag, pdu := readValue()
	packet = pdu
	_, requestID := readValue()
	return tag, string(requestID)
}
