//go:build integration

package image

import (
	"bytes"
	"encoding/binary"
	"iter"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// rawLink connects the test to the network of a virtual machine. QEMU carries each Ethernet frame
// in a UDP datagram, so a port scan needs neither root nor forwarded ports. The test uses the
// addresses ownMAC and ownIP on this link.
type rawLink struct {
	conn *net.UDPConn
	qemu *net.UDPAddr
}

var (
	guestMAC = net.HardwareAddr{0x52, 0x54, 0, 0x12, 0x34, 0x56}
	ownMAC   = net.HardwareAddr{0x52, 0x54, 0, 0x99, 0x99, 0x99}
	ownIP    = netip.MustParseAddr("10.0.2.99")
)

// newRawLink returns a link, and the settings of the QEMU socket backend for its other end.
func newRawLink(t *testing.T) (w *rawLink, options string) {
	t.Helper()
	conn := must.Get(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	t.Cleanup(func() { conn.Close() })
	at := ports.Addr(t)
	qemu := must.Get(net.ResolveUDPAddr("udp", at))(t)
	return &rawLink{conn, qemu}, "udp=" + conn.LocalAddr().String() + ",localaddr=" + at
}

const (
	icmp, tcp, udp = 1, 6, 17

	scanBatchSize = 64 // A batch must fit into the receive queue of the machine's network interface.
	sourcePort    = 40000
)

// scanTCP probes every TCP port of a machine, and returns those that accept a connection.
func (w *rawLink) scanTCP(t *testing.T, target netip.Addr) []int {
	t.Helper()
	return w.probeAllPorts(t, target, tcp, func(port uint16) []byte { return buildTCPSYN(target, port) })
}

// scanUDP sends the question to every UDP port, and returns the ports that the firewall leaves
// open. These are the ports that respond, and those that report that nothing listens on them.
func (w *rawLink) scanUDP(t *testing.T, target netip.Addr, question []byte) []int {
	t.Helper()
	return w.probeAllPorts(t, target, udp, func(port uint16) []byte { return buildUDPDatagram(port, question) })
}

// probeAllPorts sends a probe to every port, and returns the open ports in ascending order. After
// each batch it waits for the reply to a ping, which follows the batch through all queues. A slow
// machine therefore cannot cause a port to be missed.
func (w *rawLink) probeAllPorts(
	t *testing.T, target netip.Addr, protocol byte, buildProbe func(port uint16) []byte,
) []int {
	t.Helper()
	var open []int
	for first := 1; first < 1<<16; first += scanBatchSize {
		for attempt := 0; ; attempt++ {
			for port := first; port < min(first+scanBatchSize, 1<<16); port++ {
				w.sendIPv4(t, target, protocol, buildProbe(uint16(port)))
			}
			w.sendIPv4(t, target, icmp, buildEchoRequest(uint16(first), uint16(attempt)))
			answers, ok := w.collectOpenPorts(t, target, protocol, uint16(first), uint16(attempt))
			open = append(open, answers...)
			if ok {
				break
			}
			if attempt == 20 {
				t.Fatalf("the machine answers no ping after port %d", first)
			}
		}
	}
	slices.Sort(open)
	return slices.Compact(open)
}

// receiveFrames yields the frames that arrive within the given time and are long enough for a UDP
// datagram. It handles ARP frames itself, and does not yield them. A frame is valid only until the
// next one is yielded.
func (w *rawLink) receiveFrames(t *testing.T, within time.Duration) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		must.NoError(t, w.conn.SetReadDeadline(time.Now().Add(within)))
		for buf := make([]byte, 2048); ; {
			n, err := w.conn.Read(buf)
			if err != nil {
				return
			}
			if n < 42 {
				continue
			}
			if isARP := binary.BigEndian.Uint16(buf[12:]) == 0x0806; isARP {
				w.answerARP(t, buf[:n])
				continue
			}
			if !yield(buf[:n]) {
				return
			}
		}
	}
}

// collectOpenPorts reads the responses to a batch of probes, and returns the ports that they show
// to be open. It stops at the reply to the ping with the given id and seq. The result ok is false
// if that reply does not arrive in time.
func (w *rawLink) collectOpenPorts(
	t *testing.T, target netip.Addr, protocol byte, id, seq uint16,
) (open []int, ok bool) {
	t.Helper()
	for frame := range w.receiveFrames(t, 3*time.Second) {
		isIPv4 := binary.BigEndian.Uint16(frame[12:]) == 0x0800
		isFromTarget := bytes.Equal(frame[26:30], target.AsSlice())
		isForTest := bytes.Equal(frame[30:34], ownIP.AsSlice())
		if !isIPv4 || !isFromTarget || !isForTest {
			continue
		}
		// A SYN-ACK counts only during a TCP scan, because the machine retransmits it for a while.
		const synAck = 0x12
		if protocol == tcp && frame[23] == tcp && frame[47]&synAck == synAck {
			open = append(open, int(binary.BigEndian.Uint16(frame[34:])))
		}
		if frame[23] == udp && binary.BigEndian.Uint16(frame[36:]) == sourcePort {
			open = append(open, int(binary.BigEndian.Uint16(frame[34:])))
		}
		// An ICMP "destination unreachable" message quotes the headers of the probe (RFC 792).
		const unreachable = 3
		if frame[23] == icmp && frame[34] == unreachable && len(frame) >= 66 {
			open = append(open, int(binary.BigEndian.Uint16(frame[64:])))
		}
		isEchoReply := frame[23] == icmp && frame[34] == 0
		if isEchoReply && binary.BigEndian.Uint16(frame[38:]) == id && binary.BigEndian.Uint16(frame[40:]) == seq {
			return open, true
		}
	}
	return open, false
}

// exchangeUDP sends a datagram to a port of the machine, and returns the payload of the response. A
// forwarded port cannot be used, because QEMU's restricted user-mode network lets no datagram leave
// the machine.
func (w *rawLink) exchangeUDP(t *testing.T, target netip.Addr, port uint16, question []byte) []byte {
	t.Helper()
	for range 20 {
		w.sendIPv4(t, target, udp, buildUDPDatagram(port, question))
		for frame := range w.receiveFrames(t, 3*time.Second) {
			if frame[23] == udp && binary.BigEndian.Uint16(frame[34:]) == port &&
				binary.BigEndian.Uint16(frame[36:]) == sourcePort {
				return bytes.Clone(frame[42:min(len(frame), 34+int(binary.BigEndian.Uint16(frame[38:])))])
			}
		}
	}
	t.Fatalf("no answer from UDP port %d", port)
	return nil
}

// answerARP responds to the frame if it is an ARP request for ownIP (RFC 826).
func (w *rawLink) answerARP(t *testing.T, frame []byte) {
	t.Helper()
	if binary.BigEndian.Uint16(frame[20:]) != 1 || !bytes.Equal(frame[38:42], ownIP.AsSlice()) {
		return
	}
	answer := slices.Concat(frame[6:12], ownMAC, frame[12:20], []byte{0, 2}, ownMAC, ownIP.AsSlice(), frame[22:32])
	w.writeFrame(t, answer)
}

// writeFrame pads an Ethernet frame to the minimum length, and sends it to QEMU.
func (w *rawLink) writeFrame(t *testing.T, frame []byte) {
	t.Helper()
	frame = append(frame, make([]byte, max(0, 60-len(frame)))...)
	must.Get(w.conn.WriteToUDP(frame, w.qemu))(t)
}

// sendIPv4 wraps a payload in an IPv4 packet (RFC 791) and an Ethernet frame, and sends it to the
// machine.
func (w *rawLink) sendIPv4(t *testing.T, target netip.Addr, protocol byte, payload []byte) {
	t.Helper()
	ip := []byte{0x45, 0, 0, byte(20 + len(payload)), 0, 0, 0x40, 0, 64, protocol, 0, 0}
	ip = slices.Concat(ip, ownIP.AsSlice(), target.AsSlice())
	binary.BigEndian.PutUint16(ip[10:], internetChecksum(ip))
	w.writeFrame(t, slices.Concat(guestMAC, ownMAC, []byte{8, 0}, ip, payload))
}

// buildUDPDatagram returns a datagram from sourcePort to port. It has no checksum, which RFC 768
// allows.
func buildUDPDatagram(port uint16, payload []byte) []byte {
	b := make([]byte, 8, 8+len(payload))
	binary.BigEndian.PutUint16(b, sourcePort)
	binary.BigEndian.PutUint16(b[2:], port)
	binary.BigEndian.PutUint16(b[4:], uint16(8+len(payload)))
	return append(b, payload...)
}

// buildTCPSYN returns a TCP segment that requests a connection to port (RFC 9293).
func buildTCPSYN(target netip.Addr, port uint16) []byte {
	b := make([]byte, 20)
	binary.BigEndian.PutUint16(b, sourcePort)
	binary.BigEndian.PutUint16(b[2:], port)
	binary.BigEndian.PutUint32(b[4:], 1)
	b[12], b[13] = 5<<4, 2
	binary.BigEndian.PutUint16(b[14:], 1024)
	sum := internetChecksum(slices.Concat(ownIP.AsSlice(), target.AsSlice(), []byte{0, tcp, 0, 20}, b))
	binary.BigEndian.PutUint16(b[16:], sum)
	return b
}

// buildEchoRequest returns an ICMP echo request, also known as a ping.
func buildEchoRequest(id, seq uint16) []byte {
	b := []byte{8, 0, 0, 0, 0, 0, 0, 0}
	binary.BigEndian.PutUint16(b[4:], id)
	binary.BigEndian.PutUint16(b[6:], seq)
	binary.BigEndian.PutUint16(b[2:], internetChecksum(b))
	return b
}

// internetChecksum returns the checksum of RFC 1071. It ignores a trailing odd byte.
func internetChecksum(b []byte) uint16 {
	var sum uint32
	for i := 0; i+1 < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
