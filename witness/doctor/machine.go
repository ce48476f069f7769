package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/hw/supervise"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/drift"
)

// Machine is a witness and its machine as the doctor looks at them, by what its configuration says.
type Machine struct {
	ConfigErr error // why the configuration cannot be read; then nothing else is set

	Name, DataDir string
	Running       bool // see [Answers]
	Heartbeat     time.Duration
	Ports         []Port
	DNSAddr       string            // address of that port; "" = none
	Peers         map[string]string // addresses by name, this witness too
	SecretFiles   []string          // files that hold one, and may not be there
	Certificates  []drift.CertificateExpiry
	Hardware      supervise.Config
	OpenLog       func() error // opens what the witness would, and closes it again
}

// Port is an address that a setting tells the witness to listen on; it may be empty.
type Port struct{ Setting, Network, Addr string }

// RunChecks makes the checks that there is something for.
func (p *Machine) RunChecks(ctx context.Context) *Result {
	table := slices.DeleteFunc(slices.Clone(MachineChecks), func(c Check[*Machine]) bool { return p.ConfigErr != nil && c.ID != "config" && c.ID != "clock" })
	r := &Result{Checks: len(MachineChecks) - len(table)}
	RunChecks(ctx, r, table, p)
	return r
}

// MachineChecks need no running witness. They run with the rights of the daemon.
var MachineChecks = []Check[*Machine]{
	{ID: "config", Description: "the configuration file is valid, and the files that it names are usable", Run: checkConfig},
	{ID: "data-dir-permissions", Description: "the data directory exists with safe permissions", Run: checkOwner},
	{ID: "secret-permissions", Description: "other users cannot read keys and other secret files", Run: checkSecrets},
	{ID: "disk-space", Description: "the disk has enough free space for the Raft log", Run: checkSpace},
	{ID: "disk-writes", Description: "small disk writes with fsync succeed and are fast enough", Run: checkWrite},
	{ID: "raft-log", Description: "the identity file and every Raft log entry are readable (checked only while the witness is stopped)", Run: checkLog},
	{ID: "ports", Description: "the listen addresses belong to this machine and are not in use", Run: checkPorts},
	{ID: "dns-port", Description: "the DNS port responds (checked only while the witness is running)", Run: checkDNS},
	{ID: "peers", Description: "the other witnesses are reachable, with a round-trip time well below the heartbeat timeout", Run: checkPeers},
	{ID: "clock", Description: "the clock is synchronized", Run: checkClock},
	{ID: alert.CertificateExpiring, Description: "the configured certificates are not about to expire", Run: checkCertificates},
	{ID: alert.WitnessHardware, Description: "the power supply, temperature, disk wear, VM generation ID and configured watchdog show no problem", Run: checkHardware},
}

func checkConfig(_ context.Context, p *Machine) []api.Condition {
	if p.ConfigErr == nil {
		return nil
	}
	return one(true, "correct the configuration file (docs/getting-started/install.md has an example)", "the witness cannot start: %v", p.ConfigErr)
}

func checkSpace(_ context.Context, p *Machine) []api.Condition {
	free, _, ok := hw.DiskSpace(existing(p.DataDir))
	if !ok || free >= lowSpace {
		return nil
	}
	return []api.Condition{{Severe: free < hw.MinFreeBytes, Text: fmt.Sprintf("only %d MB are free in %s. A witness with a full disk cannot vote", free>>20, p.DataDir), NextSteps: []api.Remedy{
		{Text: "free up disk space. To find the largest directories:", Host: p.Name, Command: "du -xh / | sort -h | tail -20"},
		{Text: "if the witness has stopped because the disk was full:", Host: p.Name, Command: "systemctl restart witnessd"},
	}}}
}

const lowSpace = 1 << 30 // is worth a word on the machine itself

// existing returns the nearest folder above path that is there.
func existing(path string) string {
	for {
		if _, err := os.Stat(path); err == nil || path == filepath.Dir(path) {
			return path
		}
		path = filepath.Dir(path)
	}
}

// checkWrite measures what every decision waits for.
func checkWrite(ctx context.Context, p *Machine) []api.Condition {
	if _, err := os.Stat(p.DataDir); err != nil {
		return nil // it is made at the first start
	}
	f, err := os.CreateTemp(p.DataDir, ".doctor-*")
	if err != nil {
		return one(true, "depending on the error, free up disk space, correct the directory's owner, "+
			"remount the disk read-write, or replace the disk", "the data directory is not writable: %v", err)
	}
	defer func() { _ = errors.Join(f.Close(), os.Remove(f.Name())) }()
	var took []time.Duration
	for range 20 {
		start := time.Now()
		if _, err = f.Write(make([]byte, 4096)); err == nil {
			err = f.Sync()
		}
		if err != nil {
			return one(true, "replace the disk", "a write to the data directory failed: %v", err)
		}
		took = append(took, time.Since(start))
		if ctx.Err() != nil || took[len(took)-1] > time.Second {
			break
		}
	}
	slices.Sort(took)
	typical, worst, beat := took[len(took)/2], took[len(took)-1], p.Heartbeat
	if typical < beat/10 && worst < beat {
		return nil
	}
	return asAdvice(one(typical >= beat/2, "use a faster or dedicated disk, because every failover decision must be written to disk first",
		"the disk is slow: a write with fsync takes %s (at worst %s), and the Raft heartbeat timeout is %s", typical.Round(time.Millisecond), worst.Round(time.Millisecond), beat))
}

func checkLog(_ context.Context, p *Machine) []api.Condition {
	if p.Running {
		return nil
	}
	for _, name := range []string{"node.json", "raft"} { // without them, opening would make them
		if _, err := os.Stat(filepath.Join(p.DataDir, name)); err != nil {
			return nil
		}
	}
	err := p.OpenLog()
	if err == nil || portTaken(err) {
		return nil // the check of the ports tells
	}
	return one(true, "follow the advice in the error above. The other witnesses continue without this witness if they have a quorum", "the witness cannot start: %v", err)
}

func checkPorts(ctx context.Context, p *Machine) []api.Condition {
	if p.Running {
		return nil
	}
	var out []api.Condition
	var lc net.ListenConfig
	for _, l := range p.Ports {
		if l.Addr == "" {
			continue
		}
		var c interface{ Close() error }
		var err error
		if l.Network == "udp" {
			c, err = lc.ListenPacket(ctx, "udp", l.Addr)
		} else {
			c, err = lc.Listen(ctx, "tcp", l.Addr)
		}
		if err == nil {
			_ = c.Close()
			continue
		}
		do := "use an address of this machine"
		if portTaken(err) {
			do = "stop the program that uses the port (`ss -lntup` shows it), or choose another port"
		}
		out = append(out, one(true, do, "the witness cannot listen on %s over %s (setting %s): %v",
			l.Addr, l.Network, l.Setting, err)...)
	}
	return out
}

func checkDNS(ctx context.Context, p *Machine) []api.Condition {
	if !p.Running || p.DNSAddr == "" {
		return nil
	}
	q := new(dns.Msg).SetQuestion(".", dns.TypeSOA)
	ask := &dns.Client{Timeout: 2 * time.Second}
	var err error
	for range 3 { // one datagram may be lost
		if _, _, err = ask.ExchangeContext(ctx, q, p.DNSAddr); err == nil {
			return nil
		}
	}
	return one(true, "check the firewall of this machine and the log of witnessd", "the DNS port %s does not respond: %v", p.DNSAddr, err)
}

func checkPeers(ctx context.Context, p *Machine) (out []api.Condition) {
	away, others := 0, 0
	for _, name := range slices.Sorted(maps.Keys(p.Peers)) {
		addr := p.Peers[name]
		if name == p.Name || addr == "" {
			continue
		}
		others++
		start := time.Now()
		c, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, "tcp", addr)
		if err != nil {
			away++
			out = append(out, one(false, "start that witness, or open its peer port in the firewall. Witnesses must reach each other in both directions", "witness %s is unreachable at %s: %v", name, addr, err)...)
			continue
		}
		trip := time.Since(start)
		_ = c.Close()
		if trip > p.Heartbeat/5 {
			out = append(out, one(false, "raise `timing.heartbeat` on all witnesses to ten times the round-trip time. This avoids frequent Raft elections", "the round trip to witness %s takes %s, which is slow for a Raft heartbeat timeout of %s", name, trip.Round(time.Millisecond), p.Heartbeat)...)
		}
	}
	for i := range out {
		out[i].Severe = away == others // alone it decides nothing
	}
	return out
}

func checkCertificates(_ context.Context, p *Machine) (out []api.Condition) {
	self := drift.ReceivedReport{WitnessReport: drift.WitnessReport{Node: cmp.Or(p.Name, "this witness"), Certificates: p.Certificates}}
	for _, f := range drift.Compare([]drift.ReceivedReport{self}, time.Now()) {
		out = append(out, api.Condition{Severe: f.Severe, Text: f.Text, NextSteps: f.NextSteps})
	}
	return out
}

func checkClock(context.Context, *Machine) []api.Condition {
	if synced, known := clockSynced(); synced || !known {
		return nil
	}
	return asAdvice(one(false, "install chrony or enable systemd-timesyncd. "+
		"Failover does not depend on the clock, but certificates, signatures and the audit log do",
		"the clock of this machine is not synchronized"))
}

func checkHardware(_ context.Context, p *Machine) (out []api.Condition) {
	m := hw.NewMonitor("/", existing(p.DataDir))
	m.WatchdogRequired = p.Hardware.WatchdogTimeout > 0
	for _, t := range m.Poll(time.Now()).Problems {
		out = append(out, api.Condition{Severe: t.Severe, Text: t.Text, NextSteps: []api.Remedy{{Text: t.NextStep, Host: p.Name, Command: t.Command}}})
	}
	return append(out, CheckVMGeneration(p.Hardware)...)
}

func checkSecrets(_ context.Context, p *Machine) []api.Condition {
	return CheckSecretPermissions(p.SecretFiles)
}

// CheckVMGeneration says why a restore of this virtual machine would go unnoticed.
func CheckVMGeneration(c supervise.Config) []api.Condition {
	const risk = "The witness therefore cannot detect that its VM was restored from a snapshot. " +
		"If the VM is restored while the other witnesses are down, this witness can vote with outdated data"
	root := cmp.Or(c.Root, "/")
	switch id, err := root.VMGenerationID(); {
	case c.IgnoreVMGenerationID:
	case err != nil:
		return one(false, "start the witness with the packaged systemd unit, or make "+hw.VMGenerationIDFile+" readable for the witness user before each start",
			"cannot read the VM generation ID (%v). %s", err, risk)
	case id == "" && root.Board().Virtual:
		return asAdvice(one(false, "with QEMU, add a vmgenid device with a fixed guid and load the qemu_fw_cfg driver. "+
			"On other hypervisors, set `hardware.ignore_vm_generation_id: true`. "+
			"You must then never restore a snapshot of this VM (see docs/guides/backup.md)",
			"this virtual machine has no VM generation ID. %s", risk))
	}
	return nil
}

// CheckSecretPermissions names the files with a secret that others can read. That stops no witness:
// its vote would be lost, and the secret no safer.
func CheckSecretPermissions(files []string) (out []api.Condition) {
	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil {
			continue
		}
		if who := otherReaders(info); who != "" {
			out = append(out, one(true, "chmod "+who+"-rwx "+file+" (the witness user must remain the file's owner or in its group). "+
				"Replace the secret if other users can log in to this machine",
				"other users can read the secret in %s (mode %04o)", file, info.Mode().Perm())...)
		}
	}
	return out
}

// IsWitnessRunning says whether a witness runs at the address of its HTTP API.
func IsWitnessRunning(ctx context.Context, node, scheme, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	// Whose certificate it is does not matter: nothing is told and nothing believed but a name.
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	schemes := []string{scheme, "https://", "http://"} // its own first: a wrong one is a refused login in the log
	for _, scheme := range schemes {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+addr+"/healthz", http.NoBody)
		if err != nil {
			return false
		}
		res, err := client.Do(req)
		if err != nil {
			continue
		}
		_ = res.Body.Close()
		if res.Header.Get("Quorate-Node") == node {
			return true
		}
	}
	return false
}

func portTaken(err error) bool { return errors.Is(err, syscall.EADDRINUSE) }
