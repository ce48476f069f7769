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

// wire is a cable to the network of a machine: QEMU sends each Ethernet frame as a
// UDP datagram. With it, a scan needs no root and no forwarded port.
type wire struct {
	conn *net.UDPConn
	qemu *net.UDPAddr
}

var (
	guestMAC = net.HardwareAddr{0x52, 0x54, 0, 0x12, 0x34, 0x56}
	ownMAC   = net.HardwareAddr{0x52, 0x54, 0, 0x99, 0x99, 0x99}
	ownIP    = netip.MustParseAddr("10.0.2.99")
)

func newWire(t *testing.T) (w *wire, options string) {
	t.Helper()
	conn := must.Get(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	t.Cleanup(func() { conn.Close() })
	at := ports.Addr(t)
	qemu := must.Get(net.ResolveUDPAddr("udp", at))(t)
	return &wire{conn, qemu}, "udp=" + conn.LocalAddr().String() + ",localaddr=" + at
}

const (
	icmp, tcp, udp = 1, 6, 17

	batch  = 64 // fewer frames than the card has room for
	source = 40000
)

// scan tries every TCP port of a machine and returns those that answer.
func (w *wire) scan(t *testing.T, target netip.Addr) []int {
	t.Helper()
	return w.sweep(t, target, tcp, func(port uint16) []byte { return syn(target, port) })
}

// scanUDP sends a question to every UDP port. Those that answer it are open, and those
// that the firewall lets through to nobody.
func (w *wire) scanUDP(t *testing.T, target netip.Addr, question []byte) []int {
	t.Helper()
	return w.sweep(t, target, udp, func(port uint16) []byte { return datagram(port, question) })
}

// sweep goes through all ports. After each batch it waits for an answer to a ping, which
// is behind the batch in all queues: so no port is missed because the machine is slow.
func (w *wire) sweep(t *testing.T, target netip.Addr, protocol byte, question func(port uint16) []byte) []int {
	t.Helper()
	var open []int
	for first := 1; first < 1<<16; first += batch {
		for again := 0; ; again++ {
			for port := first; port < min(first+batch, 1<<16); port++ {
				w.send(t, target, protocol, question(uint16(port)))
			}
			w.send(t, target, icmp, ping(uint16(first), uint16(again)))
			answers, ok := w.collect(t, target, protocol, uint16(first), uint16(again))
			open = append(open, answers...)
			if ok {
				break
			}
			if again == 20 {
				t.Fatalf("the machine answers no ping after port %d", first)
			}
		}
	}
	slices.Sort(open)
	return slices.Compact(open)
}

// frames are those that arrive within a time and are long enough for a datagram. Questions for our address are answered
// and left out. A frame is good until the next one.
func (w *wire) frames(t *testing.T, within time.Duration) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		must.NoError(t, w.conn.SetReadDeadline(time.Now().Add(within)))
		for buf := make([]byte, 2048); ; {
			switch n, err := w.conn.Read(buf); {
			case err != nil:
				return
			case n < 42:
			case binary.BigEndian.Uint16(buf[12:]) == 0x0806:
				w.resolve(t, buf[:n])
			case !yield(buf[:n]):
				return
			}
		}
	}
}

// collect reads frames until the answer to a ping.
func (w *wire) collect(t *testing.T, target netip.Addr, protocol byte, id, seq uint16) (open []int, ok bool) {
	t.Helper()
	for f := range w.frames(t, 3*time.Second) {
		if binary.BigEndian.Uint16(f[12:]) == 0x0800 && bytes.Equal(f[26:30], target.AsSlice()) && bytes.Equal(f[30:34], ownIP.AsSlice()) {
			const synAck = 0x12
			if protocol == tcp && f[23] == tcp && f[47]&synAck == synAck { // others repeat their answers for a while
				open = append(open, int(binary.BigEndian.Uint16(f[34:])))
			}
			if f[23] == udp && binary.BigEndian.Uint16(f[36:]) == source {
				open = append(open, int(binary.BigEndian.Uint16(f[34:])))
			}
			const unreachable = 3 // followed by the head of what was sent, RFC 792
			if f[23] == icmp && f[34] == unreachable && len(f) >= 66 {
				open = append(open, int(binary.BigEndian.Uint16(f[64:])))
			}
			if f[23] == icmp && f[34] == 0 && binary.BigEndian.Uint16(f[38:]) == id && binary.BigEndian.Uint16(f[40:]) == seq {
				return open, true
			}
		}
	}
	return open, false
}

// ask sends a datagram to a port and returns the answer; the user-mode network lets no
// datagram out of a machine that may reach nothing.
func (w *wire) ask(t *testing.T, target netip.Addr, port uint16, question []byte) []byte {
	t.Helper()
	for range 20 {
		w.send(t, target, udp, datagram(port, question))
		for f := range w.frames(t, 3*time.Second) {
			if f[23] == udp && binary.BigEndian.Uint16(f[34:]) == port && binary.BigEndian.Uint16(f[36:]) == source {
				return bytes.Clone(f[42:min(len(f), 34+int(binary.BigEndian.Uint16(f[38:])))])
			}
		}
	}
	t.Fatalf("no answer from UDP port %d", port)
	return nil
}

// resolve answers the question who has our address, RFC 826.
func (w *wire) resolve(t *testing.T, f []byte) {
	t.Helper()
	if binary.BigEndian.Uint16(f[20:]) != 1 || !bytes.Equal(f[38:42], ownIP.AsSlice()) {
		return
	}
	answer := slices.Concat(f[6:12], ownMAC, f[12:20], []byte{0, 2}, ownMAC, ownIP.AsSlice(), f[22:32])
	w.write(t, answer)
}

func (w *wire) write(t *testing.T, frame []byte) {
	t.Helper()
	frame = append(frame, make([]byte, max(0, 60-len(frame)))...)
	must.Get(w.conn.WriteToUDP(frame, w.qemu))(t)
}

// send puts a payload into IPv4, RFC 791, and that into a frame.
func (w *wire) send(t *testing.T, target netip.Addr, protocol byte, payload []byte) {
	t.Helper()
	ip := []byte{0x45, 0, 0, byte(20 + len(payload)), 0, 0, 0x40, 0, 64, protocol, 0, 0}
	ip = slices.Concat(ip, ownIP.AsSlice(), target.AsSlice())
	binary.BigEndian.PutUint16(ip[10:], checksum(ip))
	w.write(t, slices.Concat(guestMAC, ownMAC, []byte{8, 0}, ip, payload))
}

// datagram has no checksum, which RFC 768 allows.
func datagram(port uint16, payload []byte) []byte {
	b := make([]byte, 8, 8+len(payload))
	binary.BigEndian.PutUint16(b, source)
	binary.BigEndian.PutUint16(b[2:], port)
	binary.BigEndian.PutUint16(b[4:], uint16(8+len(payload)))
	return append(b, payload...)
}

// syn asks for a connection, RFC 9293.
func syn(target netip.Addr, port uint16) []byte {
	b := make([]byte, 20)
	binary.BigEndian.PutUint16(b, source)
	binary.BigEndian.PutUint16(b[2:], port)
	binary.BigEndian.PutUint32(b[4:], 1)
	b[12], b[13] = 5<<4, 2
	binary.BigEndian.PutUint16(b[14:], 1024)
	sum := checksum(slices.Concat(ownIP.AsSlice(), target.AsSlice(), []byte{0, tcp, 0, 20}, b))
	binary.BigEndian.PutUint16(b[16:], sum)
	return b
}

func ping(id, seq uint16) []byte {
	b := []byte{8, 0, 0, 0, 0, 0, 0, 0}
	binary.BigEndian.PutUint16(b[4:], id)
	binary.BigEndian.PutUint16(b[6:], seq)
	binary.BigEndian.PutUint16(b[2:], checksum(b))
	return b
}

// checksum is that of the internet, RFC 1071.
func checksum(b []byte) uint16 {
	var sum uint32
	for i := 0; i+1 < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
