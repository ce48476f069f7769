//go:build integration

package image

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestIPv6Only creates a cluster in a network without IPv4, and then shuts the machine down with
// the power button.
func TestIPv6Only(t *testing.T) {
	requireFullRun(t, true, "one more start of a virtual machine: -args -full")
	// The machine derives this address from its MAC address and the prefix of QEMU's router.
	const address = "fec0::5054:ff:fe12:3456"
	files, _ := initWitnessFiles(t, "w1", address)
	disk, _ := flashDisk(t, newAppliance(t, "v9.1.0"), files...)
	dir := socketDir(t)
	qmp := filepath.Join(dir, "qemu")
	m := &vm{t: t, address: address}
	m.bootFromDisk(disk, guestMAC,
		append(netdevOptions("user", "user,restrict=on,ipv4=off"), "-qmp", "unix:"+qmp+",server=on,wait=off"))
	m.waitForConsole("has the address " + address)
	m.waitForConsole("this witness is now the Raft leader")
	m.pressPowerButton(qmp)
	m.waitForPowerOff()
}

// pressPowerButton presses the power button once per second in the background, until the machine is
// off. One press may be missed, because the button's driver is only loaded once the witness votes.
func (m *vm) pressPowerButton(qmp string) {
	m.t.Helper()
	c := dialQMP(m.t, qmp)
	go func() {
		for decoder := json.NewDecoder(c); decoder.Decode(new(any)) == nil; {
		}
	}()
	go func() {
		for range bootTimeout / time.Second {
			if _, err := fmt.Fprint(c, `{"execute":"system_powerdown"}`); err != nil {
				return // The machine is off.
			}
			select {
			case <-m.ended:
				return
			case <-time.After(time.Second):
			}
		}
	}()
}

// TestSeedTagsAndTime passes the settings to a machine on a cloud-init CD. The settings put the
// machine in a VLAN whose only other host is a time server.
func TestSeedTagsAndTime(t *testing.T) {
	requireFullRun(t, *arch == "amd64", "one more start of a virtual machine, with the drives of a PC: -args -full")
	const tag, clockOffset = 7, time.Hour
	iso := createSeedISO(t, map[string]string{
		"meta-data": "instance-id: w1\n",
		"user-data": fmt.Sprintf(
			"#cloud-config\nhostname: other\nquorate:\n  name: w1\n  vlan: %d\n  address: %s/24\n  ntp: %s\n",
			tag, guestIP, ownIP,
		),
	})
	disk, _ := flashDisk(t, newAppliance(t, "v9.1.0"))
	m := startVM(t, disk, guestIP, "-no-reboot", "-drive", "if=none,id=cd,format=raw,readonly=on,file="+iso, "-device",
		"ide-cd,drive=cd")
	go m.link.serveNTP(tag, clockOffset)
	m.waitForConsole("this machine has the address " + guestIP)
	const adjusting = "adjusting the clock by "
	m.waitForConsole(adjusting)
	// The measured offset has a small error, which can also be negative.
	_, text, _ := strings.Cut(m.consoleLines()[m.linesConsumed-1], adjusting)
	if step, err := time.ParseDuration(strings.TrimSpace(text)); err != nil || step.Round(time.Minute) != clockOffset {
		t.Errorf("the clock was adjusted by %q, want about %s", text, clockOffset)
	}
	m.waitForConsole("the clock is synchronized")
	m.waitForConsole("https://" + guestIP)
}

// serveNTP responds to ARP and NTP requests in the VLAN with the given IEEE 802.1Q tag, until the
// link is closed. Its time is deliberately off by clockOffset, so that a client that uses it
// reports a clock adjustment.
func (w *rawLink) serveNTP(tag uint16, clockOffset time.Duration) {
	const vlan, arp, ntp = 0x8100, 0x0806, 123
	for buf := make([]byte, 2048); ; {
		n, err := w.conn.Read(buf)
		if err != nil {
			return
		}
		frame := buf[:n]
		if n < 46 || binary.BigEndian.Uint16(frame[12:]) != vlan || binary.BigEndian.Uint16(frame[14:])&0xfff != tag {
			continue
		}
		// The response keeps the VLAN tag and the EtherType.
		head := slices.Concat(frame[6:12], ownMAC, frame[12:18])
		var response []byte
		switch {
		case binary.BigEndian.Uint16(frame[16:]) == arp && bytes.Equal(frame[42:46], ownIP.AsSlice()) && frame[25] == 1:
			// Reply to an ARP request for ownIP.
			response = slices.Concat(head, frame[18:24], []byte{0, 2}, ownMAC, ownIP.AsSlice(), frame[26:36])
		case n >= 46+48 && frame[27] == udp && binary.BigEndian.Uint16(frame[40:]) == ntp:
			// Reply to an NTP request, with the IP addresses and the UDP ports swapped.
			ip := slices.Concat([]byte{0x45, 0, 0, 20 + 8 + 48, 0, 0, 0x40, 0, 64, udp, 0, 0}, frame[34:38],
				frame[30:34])
			binary.BigEndian.PutUint16(ip[10:], internetChecksum(ip))
			response = slices.Concat(head, ip, frame[40:42], frame[38:40], []byte{0, 8 + 48, 0, 0},
				buildNTPResponse(frame[46:94], time.Now().Add(clockOffset)))
		default:
			continue
		}
		response = append(response, make([]byte, max(0, 64-len(response)))...)
		if _, err := w.conn.WriteToUDP(response, w.qemu); err != nil {
			return
		}
	}
}

// buildNTPResponse returns the response of an NTP server that has its own reference clock. See RFC
// 5905, section 7.3.
func buildNTPResponse(request []byte, now time.Time) []byte {
	const since1900 = 2208988800
	stamp := binary.BigEndian.AppendUint32(nil, uint32(now.Unix()+since1900))
	stamp = binary.BigEndian.AppendUint32(stamp, uint32(uint64(now.Nanosecond())<<32/1e9))
	return slices.Concat([]byte{0x24, 1, 6, 0xec}, make([]byte, 8), []byte("TEST"), stamp, request[40:48], stamp, stamp)
}
