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
	Fault error // why the configuration cannot be read; then nothing else is set

	Node, Data   string
	Running      bool // see [Answers]
	Heartbeat    time.Duration
	Ports        []Port
	DNS          string            // address of that port; "" = none
	Peers        map[string]string // addresses by name, this witness too
	Secrets      []string          // files that hold one, and may not be there
	Certificates []drift.Expiry
	Hardware     supervise.Config
	OpenLog      func() error // opens what the witness would, and closes it again
}

// Port is an address that a setting tells the witness to listen on; it may be empty.
type Port struct{ Setting, Network, Addr string }

// Examine makes the checks that there is something for.
func (p *Machine) Examine(ctx context.Context) *Result {
	table := slices.DeleteFunc(slices.Clone(MachineChecks), func(c Check[*Machine]) bool { return p.Fault != nil && c.ID != "config" && c.ID != "clock" })
	r := &Result{Checks: len(MachineChecks) - len(table)}
	Look(ctx, r, table, p)
	return r
}

// MachineChecks need no running witness. They run with the rights of the daemon.
var MachineChecks = []Check[*Machine]{
	{ID: "config", What: "the configuration file: all its faults, and the files that it names", Look: checkConfig},
	{ID: "data-owner", What: "owner and mode of the data directory", Look: checkOwner},
	{ID: "secret-files", What: "files with a key or another secret that others can read", Look: checkSecrets},
	{ID: "data-space", What: "free space for the log", Look: checkSpace},
	{ID: "data-write", What: "how long the disk takes for a small write that must last", Look: checkWrite},
	{ID: "log", What: "identity and log of the witness: every entry is read, if the witness does not run", Look: checkLog},
	{ID: "ports", What: "the addresses that it listens on: taken by another program, or not on this machine", Look: checkPorts},
	{ID: "answers", What: "if it runs: does its DNS port answer", Look: checkDNS},
	{ID: "peers", What: "the peer ports of the other witnesses, and the way there beside the heartbeat", Look: checkPeers},
	{ID: "clock", What: "whether something keeps the clock right", Look: checkClock},
	{ID: alert.Certificate, What: "when the certificates that the configuration names end", Look: checkCertificates},
	{ID: alert.Hardware, What: "power, heat, wear of the disk, the generation ID of a virtual machine, and a watchdog that the configuration asks for", Look: checkHardware},
}

func checkConfig(_ context.Context, p *Machine) []api.Condition {
	if p.Fault == nil {
		return nil
	}
	return one(true, "correct the file; docs/install.md shows one", "the witness cannot start: %v", p.Fault)
}

func checkSpace(_ context.Context, p *Machine) []api.Condition {
	free, _, ok := hw.Space(existing(p.Data))
	if !ok || free >= lowSpace {
		return nil
	}
	return []api.Condition{{Grave: free < hw.NeedFree, Text: fmt.Sprintf("only %d MB are free in %s: a witness whose disk is full takes part in nothing", free>>20, p.Data), Do: []api.Remedy{
		{Text: "remove what nobody needs; this shows what is largest:", On: p.Node, Run: "du -xh / | sort -h | tail -20"},
		{Text: "if the witness has stopped for that:", On: p.Node, Run: "systemctl restart witnessd"},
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
	if _, err := os.Stat(p.Data); err != nil {
		return nil // it is made at the first start
	}
	f, err := os.CreateTemp(p.Data, ".doctor-*")
	if err != nil {
		return one(true, "free space, correct the owner, remount it read-write, or replace the disk", "the data directory takes no writes: %v", err)
	}
	defer func() { _ = errors.Join(f.Close(), os.Remove(f.Name())) }()
	var took []time.Duration
	for range 20 {
		start := time.Now()
		if _, err = f.Write(make([]byte, 4096)); err == nil {
			err = f.Sync()
		}
		if err != nil {
			return one(true, "replace the disk", "a write to the data directory fails: %v", err)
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
	return one(typical >= beat/2, "use a disk that syncs faster, or one that nobody else uses: every decision waits for such a write",
		"a synced write takes %s, at worst %s, with a heartbeat of %s", typical.Round(time.Millisecond), worst.Round(time.Millisecond), beat)
}

func checkLog(_ context.Context, p *Machine) []api.Condition {
	if p.Running {
		return nil
	}
	for _, name := range []string{"node.json", "raft"} { // without them, opening would make them
		if _, err := os.Stat(filepath.Join(p.Data, name)); err != nil {
			return nil
		}
	}
	err := p.OpenLog()
	if err == nil || portTaken(err) {
		return nil // the check of the ports tells
	}
	return one(true, "do what it says; the other witnesses decide without this one meanwhile", "the witness would not start: %v", err)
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
			do = "stop the other program there (`ss -lntup` names it), or choose another port"
		}
		out = append(out, one(true, do, "%s: the witness cannot listen on %s over %s: %v", l.Setting, l.Addr, l.Network, err)...)
	}
	return out
}

func checkDNS(ctx context.Context, p *Machine) []api.Condition {
	if !p.Running || p.DNS == "" {
		return nil
	}
	q := new(dns.Msg).SetQuestion(".", dns.TypeSOA)
	ask := &dns.Client{Timeout: 2 * time.Second}
	var err error
	for range 3 { // one datagram may be lost
		if _, _, err = ask.ExchangeContext(ctx, q, p.DNS); err == nil {
			return nil
		}
	}
	return one(true, "look for a firewall on this machine and at the log of witnessd", "the DNS port %s does not answer: %v", p.DNS, err)
}

func checkPeers(ctx context.Context, p *Machine) (out []api.Condition) {
	away, others := 0, 0
	for _, name := range slices.Sorted(maps.Keys(p.Peers)) {
		addr := p.Peers[name]
		if name == p.Node || addr == "" {
			continue
		}
		others++
		start := time.Now()
		c, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, "tcp", addr)
		if err != nil {
			away++
			out = append(out, one(false, "start it, or open the way: witnesses talk over this port in both directions", "witness %s does not answer at %s: %v", name, addr, err)...)
			continue
		}
		trip := time.Since(start)
		_ = c.Close()
		if trip > p.Heartbeat/5 {
			out = append(out, one(false, "raise timing.heartbeat on all witnesses to ten times the way, or lead must change too often", "the way to witness %s and back takes %s, with a heartbeat of %s", name, trip.Round(time.Millisecond), p.Heartbeat)...)
		}
	}
	for i := range out {
		out[i].Grave = away == others // alone it decides nothing
	}
	return out
}

func checkCertificates(_ context.Context, p *Machine) (out []api.Condition) {
	self := drift.Heard{Self: drift.Self{Node: cmp.Or(p.Node, "this witness"), Certificates: p.Certificates}}
	for _, f := range drift.Compare([]drift.Heard{self}, time.Now()) {
		out = append(out, api.Condition{Grave: f.Grave, Text: f.Text, Do: f.Do})
	}
	return out
}

func checkClock(context.Context, *Machine) []api.Condition {
	if synced, known := clockSynced(); synced || !known {
		return nil
	}
	return one(false, "install chrony, or switch systemd-timesyncd on: no decision depends on the clock, but certificates, signatures and records do",
		"nothing keeps the clock of this machine right")
}

func checkHardware(_ context.Context, p *Machine) (out []api.Condition) {
	m := hw.NewMonitor("/", existing(p.Data))
	m.Wanted = p.Hardware.Watchdog > 0
	for _, t := range m.Look(time.Now()).Troubles {
		out = append(out, api.Condition{Grave: t.Grave, Text: t.Text, Do: []api.Remedy{{Text: t.Do, On: p.Node, Run: t.Run}}})
	}
	return append(out, Generation(p.Hardware)...)
}

func checkSecrets(_ context.Context, p *Machine) []api.Condition { return ExposedSecrets(p.Secrets) }

// Generation says why a restore of this virtual machine would go unnoticed.
func Generation(c supervise.Config) []api.Condition {
	const risk = "if it is restored from a snapshot while the witnesses that know more are off, it votes with an old memory"
	root := cmp.Or(c.Root, "/")
	switch id, err := root.Generation(); {
	case c.IgnoreGeneration:
	case err != nil:
		return one(false, "start the witness by the unit of the package, or give "+hw.GenerationFile+" to its user before each start",
			"the generation ID of this machine cannot be read (%v): %s", err, risk)
	case id == "" && root.Board().Virtual:
		return one(false, "with QEMU, give it the device vmgenid with a fixed guid, and load the driver qemu_fw_cfg; elsewhere never restore it, and set hardware.ignore_generation: true (docs/backup.md)",
			"this virtual machine shows no generation ID: %s", risk)
	}
	return nil
}

// ExposedSecrets names the files with a secret that others can read. That stops no witness:
// its vote would be lost, and the secret no safer.
func ExposedSecrets(files []string) (out []api.Condition) {
	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil {
			continue
		}
		if who := otherReaders(info); who != "" {
			out = append(out, one(true, "chmod "+who+"-rwx "+file+" (the witness must stay its owner, or in its group); replace the secret if others use this machine",
				"%s holds a secret and has mode %04o: others can read it", file, info.Mode().Perm())...)
		}
	}
	return out
}

// Answers says whether a witness runs at the address of its HTTP API.
func Answers(ctx context.Context, node, scheme, addr string) bool {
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
