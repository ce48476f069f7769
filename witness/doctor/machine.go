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

// Machine describes a witness and its machine for the checks, according to the configuration of the
// witness.
type Machine struct {
	ConfigErr error // Why the configuration cannot be read. If it is set, no other field is.

	Name, DataDir string
	Running       bool // See [IsWitnessRunning].
	// The Raft heartbeat timeout.
	Heartbeat    time.Duration
	Ports        []Port
	DNSAddr      string            // The address of the DNS port, or "" if it is disabled.
	Peers        map[string]string // The peer addresses by name. They may include this witness.
	SecretFiles  []string          // The files that contain secrets. They may not exist.
	Certificates []drift.CertificateExpiry
	Hardware     supervise.Config
	OpenLog      func() error // OpenLog opens the Raft log as the witness would, and closes it again.
}

// Port is an address on which the witness listens, with the name of its setting. Addr is empty if
// the service is disabled.
type Port struct{ Setting, Network, Addr string }

// RunChecks runs [MachineChecks]. If the configuration cannot be read, it runs only the checks that
// work without one. The skipped checks still count toward Result.Checks.
func (m *Machine) RunChecks(ctx context.Context) *Result {
	table := slices.Clone(MachineChecks)
	if m.ConfigErr != nil {
		table = slices.DeleteFunc(table, func(c Check[*Machine]) bool { return c.ID != "config" && c.ID != "clock" })
	}
	result := &Result{Checks: len(MachineChecks) - len(table)}
	RunChecks(ctx, result, table, m)
	return result
}

// MachineChecks need no running witness. They run with the permissions of the daemon.
var MachineChecks = []Check[*Machine]{
	{
		ID:          "config",
		Description: "the configuration file is valid, and the files that it refers to are usable",
		Run:         checkConfig,
	},
	{
		ID:          "data-dir-permissions",
		Description: "the data directory exists with safe permissions",
		Run:         checkDataDirPermissions,
	},
	{ID: "secret-permissions", Description: "other users cannot read keys and other secret files", Run: checkSecrets},
	{ID: "disk-space", Description: "the disk has enough free space for the Raft log", Run: checkDiskSpace},
	{ID: "disk-writes", Description: "small disk writes with fsync succeed and are fast enough", Run: checkDiskWrites},
	{
		ID: "raft-log",
		Description: "the identity file and every Raft log entry are readable (checked only while the witness " +
			"is stopped)",
		Run: checkRaftLog,
	},
	{ID: "ports", Description: "the listen addresses belong to this machine and are not in use", Run: checkPorts},
	{ID: "dns-port", Description: "the DNS port responds (checked only while the witness is running)", Run: checkDNS},
	{
		ID:          "peers",
		Description: "the other witnesses are reachable, with a round-trip time well below the heartbeat timeout",
		Run:         checkPeers,
	},
	{ID: "clock", Description: "the clock is synchronized", Run: checkClock},
	{
		ID:          alert.CertificateExpiring,
		Description: "the configured certificates are not about to expire",
		Run:         checkCertificates,
	},
	{
		ID: alert.WitnessHardware,
		Description: "the power supply, temperature, disk wear, " +
			"VM generation ID and configured watchdog show no problem",
		Run: checkHardware,
	},
}

func checkConfig(_ context.Context, m *Machine) []api.Condition {
	if m.ConfigErr == nil {
		return nil
	}
	return newFinding(true, "correct the configuration file (docs/getting-started/install.md has an example)",
		"the witness cannot start: %v", m.ConfigErr)
}

// checkDiskSpace reports low free space on the disk of the data directory. The finding is severe
// below [hw.MinFreeBytes].
func checkDiskSpace(_ context.Context, m *Machine) []api.Condition {
	free, _, ok := hw.DiskSpace(nearestExistingPath(m.DataDir))
	if !ok || free >= lowSpaceBytes {
		return nil
	}
	return []api.Condition{
		{
			Severe: free < hw.MinFreeBytes,
			Text: fmt.Sprintf("only %d MB are free in %s. A witness with a full disk cannot vote",
				free>>20, m.DataDir),
			NextSteps: []api.Remedy{
				{
					Text:    "free up disk space. To find the largest directories:",
					Host:    m.Name,
					Command: "du -xh / | sort -h | tail -20",
				},
				{
					Text:    "if the witness has stopped because the disk was full, restart it:",
					Host:    m.Name,
					Command: "systemctl restart witnessd",
				},
			},
		},
	}
}

// lowSpaceBytes is the amount of free space below which the doctor warns.
const lowSpaceBytes = 1 << 30

// nearestExistingPath returns path if it exists, and otherwise its nearest ancestor that does.
func nearestExistingPath(path string) string {
	for {
		if _, err := os.Stat(path); err == nil || path == filepath.Dir(path) {
			return path
		}
		path = filepath.Dir(path)
	}
}

// checkDiskWrites times up to 20 small writes with fsync in the data directory, because every
// decision waits for such a write. It reports a disk that fails, or that is slow compared with the
// Raft heartbeat timeout.
func checkDiskWrites(ctx context.Context, m *Machine) []api.Condition {
	if _, err := os.Stat(m.DataDir); err != nil {
		return nil // The directory is created at the first start.
	}
	f, err := os.CreateTemp(m.DataDir, ".doctor-*")
	if err != nil {
		return newFinding(true, "if permission is denied, correct the directory's owner. If the disk is full, free "+
			"up space. Otherwise remount the disk read-write, or replace "+
			"it", "the data directory is not writable: %v", err)
	}
	defer func() { _ = errors.Join(f.Close(), os.Remove(f.Name())) }()
	var took []time.Duration
	for range 20 {
		start := time.Now()
		if _, err = f.Write(make([]byte, 4096)); err == nil {
			err = f.Sync()
		}
		if err != nil {
			return newFinding(true, "replace the disk", "a write to the data directory failed: %v", err)
		}
		took = append(took, time.Since(start))
		if ctx.Err() != nil || took[len(took)-1] > time.Second {
			break
		}
	}
	slices.Sort(took)
	median := took[len(took)/2]
	worst := took[len(took)-1]
	if median < m.Heartbeat/10 && worst < m.Heartbeat {
		return nil
	}
	severe := median >= m.Heartbeat/2
	return asAdvice(newFinding(severe,
		"use a faster or dedicated disk, because every failover decision must be written to disk first",
		"the disk is slow. A write with fsync takes %s (at worst %s). For comparison, the Raft heartbeat timeout is %s",
		median.Round(time.Millisecond), worst.Round(time.Millisecond), m.Heartbeat))
}

// checkRaftLog reports if a stopped witness could not open its Raft log.
func checkRaftLog(_ context.Context, m *Machine) []api.Condition {
	if m.Running {
		return nil
	}
	// If these files are missing, opening the log would create them.
	for _, name := range []string{"node.json", "raft"} {
		if _, err := os.Stat(filepath.Join(m.DataDir, name)); err != nil {
			return nil
		}
	}
	err := m.OpenLog()
	if err == nil || isPortInUse(err) {
		return nil // checkPorts reports a port that is in use.
	}
	return newFinding(true, "follow the advice in the error above. "+
		"The other witnesses continue without this witness if they have a quorum", "the witness cannot start: %v", err)
}

// checkPorts tries to listen on each configured address, and reports the failures. It is skipped
// while the witness is running, because the witness then holds the ports.
func checkPorts(ctx context.Context, m *Machine) []api.Condition {
	if m.Running {
		return nil
	}
	var out []api.Condition
	var lc net.ListenConfig
	for _, port := range m.Ports {
		if port.Addr == "" {
			continue
		}
		var socket interface{ Close() error }
		var err error
		if port.Network == "udp" {
			socket, err = lc.ListenPacket(ctx, "udp", port.Addr)
		} else {
			socket, err = lc.Listen(ctx, "tcp", port.Addr)
		}
		if err == nil {
			_ = socket.Close()
			continue
		}
		nextStep := "use an address of this machine"
		if isPortInUse(err) {
			nextStep = "stop the program that uses the port (`ss -lntup` shows it), or choose another port"
		}
		out = append(out, newFinding(true, nextStep, "the witness cannot listen on %s over %s (setting `%s`): %v",
			port.Addr, port.Network, port.Setting, err)...)
	}
	return out
}

// checkDNS reports if the DNS port of a running witness does not respond.
func checkDNS(ctx context.Context, m *Machine) []api.Condition {
	if !m.Running || m.DNSAddr == "" {
		return nil
	}
	query := new(dns.Msg).SetQuestion(".", dns.TypeSOA)
	client := &dns.Client{Timeout: 2 * time.Second}
	var err error
	for range 3 { // A single datagram may be lost.
		if _, _, err = client.ExchangeContext(ctx, query, m.DNSAddr); err == nil {
			return nil
		}
	}
	return newFinding(true, "check the firewall of this machine and the log of witnessd",
		"the DNS port %s does not respond: %v", m.DNSAddr, err)
}

// checkPeers connects to each other witness, and reports those that are unreachable or slow. The
// findings are severe if no other witness is reachable.
func checkPeers(ctx context.Context, m *Machine) (out []api.Condition) {
	unreachable, others := 0, 0
	for _, name := range slices.Sorted(maps.Keys(m.Peers)) {
		addr := m.Peers[name]
		if name == m.Name || addr == "" {
			continue
		}
		others++
		start := time.Now()
		conn, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, "tcp", addr)
		if err != nil {
			unreachable++
			out = append(out, newFinding(false, "start that witness, or open its peer port in the firewall. "+
				"Witnesses must reach each other in both directions",
				"witness %s is unreachable at %s: %v", name, addr, err)...)
			continue
		}
		roundTrip := time.Since(start)
		_ = conn.Close()
		if roundTrip > m.Heartbeat/5 {
			out = append(out, newFinding(false, "raise `timing.heartbeat` on all witnesses to ten times the "+
				"round-trip time. This avoids frequent Raft elections",
				"the round trip to witness %s takes %s. That is more than a fifth of the Raft heartbeat timeout "+
					"(%s)", name,
				roundTrip.Round(time.Millisecond), m.Heartbeat)...)
		}
	}
	for i := range out {
		out[i].Severe = unreachable == others // An isolated witness cannot make decisions.
	}
	return out
}

// checkCertificates reports certificates that have expired or expire soon. It reuses the rules of
// package drift with a single report.
func checkCertificates(_ context.Context, m *Machine) (out []api.Condition) {
	self := drift.ReceivedReport{
		WitnessReport: drift.WitnessReport{Node: cmp.Or(m.Name, "this witness"), Certificates: m.Certificates},
	}
	for _, f := range drift.Compare([]drift.ReceivedReport{self}, time.Now()) {
		out = append(out, api.Condition{Severe: f.Severe, Text: f.Text, NextSteps: f.NextSteps})
	}
	return out
}

func checkClock(context.Context, *Machine) []api.Condition {
	if synced, known := isClockSynced(); synced || !known {
		return nil
	}
	return asAdvice(newFinding(false, "install chrony or enable systemd-timesyncd. "+
		"Failover does not depend on the clock, but certificates, signatures and the audit log do",
		"the clock of this machine is not synchronized"))
}

// checkHardware reports the problems that the hardware monitor finds, and a missing VM generation
// ID.
func checkHardware(_ context.Context, p *Machine) (out []api.Condition) {
	monitor := hw.NewMonitor("/", nearestExistingPath(p.DataDir))
	monitor.WatchdogRequired = p.Hardware.WatchdogTimeout > 0
	for _, problem := range monitor.Poll(time.Now()).Problems {
		out = append(out, api.Condition{
			Severe:    problem.Severe,
			Text:      problem.Text,
			NextSteps: []api.Remedy{{Text: problem.NextStep, Host: p.Name, Command: problem.Command}},
		})
	}
	return append(out, CheckVMGeneration(p.Hardware)...)
}

func checkSecrets(_ context.Context, m *Machine) []api.Condition {
	return CheckSecretPermissions(m.SecretFiles)
}

// CheckVMGeneration reports if the witness could not detect that its virtual machine was restored
// from a snapshot, because the VM generation ID is missing or unreadable. It reports nothing if the
// ID is configured to be ignored.
func CheckVMGeneration(c supervise.Config) []api.Condition {
	const risk = "The witness therefore cannot detect that its VM was restored from a snapshot. " +
		"If the VM is restored while the other witnesses are down, this witness can vote with outdated data"
	root := cmp.Or(c.Root, "/")
	switch id, err := root.VMGenerationID(); {
	case c.IgnoreVMGenerationID:
	case err != nil:
		return newFinding(false, "start the witness with the packaged systemd unit. "+
			"Alternatively, make "+hw.VMGenerationIDFile+
			" readable for the witness user before each start",
			"cannot read the VM generation ID. %s. Cause: %v", risk, err)
	case id == "" && root.Board().Virtual:
		return asAdvice(newFinding(false,
			"with QEMU, add a vmgenid device with a fixed guid and load the qemu_fw_cfg driver. With any other "+
				"hypervisor, never restore a snapshot of this VM. You can then turn this check off with "+
				"`hardware.ignore_vm_generation_id: true` (see docs/guides/backup.md)",
			"this virtual machine has no VM generation ID. %s", risk))
	}
	return nil
}

// CheckSecretPermissions reports each of the secret files that other users can read. Such a finding
// does not stop a witness, because its vote would be lost and the secret would be no safer.
func CheckSecretPermissions(files []string) (out []api.Condition) {
	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil {
			continue
		}
		if classes := unneededReaders(info); classes != "" {
			out = append(out, newFinding(true,
				"chmod "+classes+"-rwx "+file+" (the witness user must still be able to read the file). "+
					"If other users can log in to this machine, also replace the secret, because they may have read it",
				"other users can read the secret in %s (mode %04o)", file, info.Mode().Perm())...)
		}
	}
	return out
}

// IsWitnessRunning reports whether the witness named node responds at addr, the address of its HTTP
// API. scheme is the configured URL prefix, such as "https://".
func IsWitnessRunning(ctx context.Context, node, scheme, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	// The certificate is not verified, because the request contains no secret and only the name in
	// the response is used.
	client := &http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true},
	}
	// The configured scheme is tried first, because the witness logs a wrong one as a refused
	// login.
	schemes := []string{scheme, "https://", "http://"}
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

func isPortInUse(err error) bool { return errors.Is(err, syscall.EADDRINUSE) }
