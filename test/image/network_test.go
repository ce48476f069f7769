//go:build integration

package image

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// TestIPv6Only founds a cluster in a network without IPv4, and presses the power button.
func TestIPv6Only(t *testing.T) {
	needFull(t, true, "one more start of a virtual machine: -args -full")
	const address = "fec0::5054:ff:fe12:3456" // what the card makes of the prefix that QEMU's router has
	files, _ := owned(t, "w1", address)
	disk, _ := flash(t, appliance(t, "v9.1.0"), files...)
	dir := socketDir(t)
	qmp := filepath.Join(dir, "qemu")
	m := &vm{t: t, address: address}
	m.run(disk, guestMAC, append(cable("user", "user,restrict=on,ipv4=off"), "-qmp", "unix:"+qmp+",server=on,wait=off"))
	m.says("has the address " + address)
	m.says("this witness is now the Raft leader")
	m.press(qmp)
	m.goesOff()
}

// press presses the power button, again and again: its driver comes when the witness votes.
func (m *vm) press(qmp string) {
	m.t.Helper()
	c := dialQMP(m.t, qmp)
	go func() {
		for in := json.NewDecoder(c); in.Decode(new(any)) == nil; {
		}
	}()
	go func() {
		for range bootBound / time.Second {
			if _, err := fmt.Fprint(c, `{"execute":"system_powerdown"}`); err != nil {
				return // it is off
			}
			select {
			case <-m.ended:
				return
			case <-time.After(time.Second):
			}
		}
	}()
}

// TestSeedTagsAndTime gives a machine its settings on a CD, as clouds do: its network is a
// VLAN, in which nobody is but a time server.
func TestSeedTagsAndTime(t *testing.T) {
	needFull(t, *arch == "amd64", "one more start of a virtual machine, with the drives of a PC: -args -full")
	const tag, late = 7, time.Hour
	iso := seedDisk(t, map[string]string{
		"meta-data": "instance-id: w1\n",
		"user-data": fmt.Sprintf("#cloud-config\nhostname: other\nquorate:\n  name: w1\n  vlan: %d\n  address: %s/24\n  ntp: %s\n", tag, slirp, ownIP),
	})
	disk, _ := flash(t, appliance(t, "v9.1.0"))
	m := start(t, disk, slirp, "-no-reboot", "-drive", "if=none,id=cd,format=raw,readonly=on,file="+iso, "-device", "ide-cd,drive=cd")
	go m.wire.tellTime(tag, late)
	m.says("this machine has the address " + slirp)
	m.says("adjusting the clock by 1h0m")
	m.says("the clock is synchronized")
	m.says("https://" + slirp)
}

// tellTime is a time server in a VLAN, IEEE 802.1Q, until the wire is closed. It is late
// on purpose, so that whoever believes it says so.
func (w *wire) tellTime(tag uint16, late time.Duration) {
	const vlan, arp, ntp = 0x8100, 0x0806, 123
	for buf := make([]byte, 2048); ; {
		n, err := w.conn.Read(buf)
		if err != nil {
			return
		}
		f := buf[:n]
		if n < 46 || binary.BigEndian.Uint16(f[12:]) != vlan || binary.BigEndian.Uint16(f[14:])&0xfff != tag {
			continue
		}
		head := slices.Concat(f[6:12], ownMAC, f[12:18]) // tag and type are the same
		var answer []byte
		switch {
		case binary.BigEndian.Uint16(f[16:]) == arp && bytes.Equal(f[42:46], ownIP.AsSlice()) && f[25] == 1:
			answer = slices.Concat(head, f[18:24], []byte{0, 2}, ownMAC, ownIP.AsSlice(), f[26:36])
		case n >= 46+48 && f[27] == udp && binary.BigEndian.Uint16(f[40:]) == ntp:
			ip := slices.Concat([]byte{0x45, 0, 0, 20 + 8 + 48, 0, 0, 0x40, 0, 64, udp, 0, 0}, f[34:38], f[30:34])
			binary.BigEndian.PutUint16(ip[10:], checksum(ip))
			answer = slices.Concat(head, ip, f[40:42], f[38:40], []byte{0, 8 + 48, 0, 0}, timeAnswer(f[46:94], time.Now().Add(late)))
		default:
			continue
		}
		answer = append(answer, make([]byte, max(0, 64-len(answer)))...)
		if _, err := w.conn.WriteToUDP(answer, w.qemu); err != nil {
			return
		}
	}
}

// timeAnswer is that of a server with a clock of its own, RFC 5905, section 7.3.
func timeAnswer(question []byte, now time.Time) []byte {
	const since1900 = 2208988800
	stamp := binary.BigEndian.AppendUint32(nil, uint32(now.Unix()+since1900))
	stamp = binary.BigEndian.AppendUint32(stamp, uint32(uint64(now.Nanosecond())<<32/1e9))
	return slices.Concat([]byte{0x24, 1, 6, 0xec}, make([]byte, 8), []byte("TEST"), stamp, question[40:48], stamp, stamp)
}
