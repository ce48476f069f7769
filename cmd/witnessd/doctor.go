package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"quorate/hw"
	"quorate/witness"
	"quorate/witness/doctor"
	"quorate/witness/drift"
	"quorate/witness/escape"
	"quorate/witness/raft"
)

// patient is this machine as the doctor looks at it.
type patient struct {
	path    string
	cfg     *Config // nil if it cannot be read
	fault   error   // why not
	running bool    // the witness of this configuration answers
}

// localChecks need no running witness. They run with the rights of the daemon.
var localChecks = []doctor.Check[*patient]{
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
	{ID: "certificates", What: "when the certificates that the configuration names end", Look: checkCertificates},
	{ID: "hardware", What: "power, heat, wear of the disk, the generation ID of a virtual machine, and a watchdog that the configuration asks for", Look: checkHardware},
}

func doctorCommand() *cobra.Command {
	path, format := "", "text"
	c := &cobra.Command{
		Use: "doctor", Short: "Say what is wrong with this witness and its machine",
		Long: `doctor looks at the configuration, the disk, the ports, the way to the other
witnesses and the clock, and says in plain words what is wrong and what to do, worst
first. The witness need not run. As root it looks with the rights of the owner of the
data directory. Exit code 1: something is wrong. "witnessctl doctor" runs it too.`,
		Example: "  witnessd doctor --config /etc/quorate/witnessd.yaml\n  witnessd doctor -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if format != "text" && format != "json" {
				return fmt.Errorf("--output %q: choose text or json", format)
			}
			p := &patient{path: path}
			p.cfg, p.fault = LoadConfig(path)
			if p.cfg != nil {
				if done, err := asOwner(c.Context(), p.cfg.Data, path, format, c.OutOrStdout()); done {
					return err
				}
				p.running = answersAs(c.Context(), p.cfg)
			}
			r := doctor.Result{Checks: len(localChecks), Problems: doctor.Run(c.Context(), localChecks, p)}
			if format == "json" {
				if err := r.WriteJSON(c.OutOrStdout()); err != nil {
					return err
				}
			} else {
				r.Write(escape.Writer(c.OutOrStdout(), escape.Lines))
			}
			if len(r.Problems) > 0 {
				return errUnwell
			}
			return nil
		},
	}
	c.Flags().StringVarP(&path, "config", "c", "/etc/quorate/witnessd.yaml", "node configuration (YAML)")
	c.Flags().StringVarP(&format, "output", "o", format, "text or json")
	return c
}

// errUnwell ends the program with code 1; what is wrong has been said.
var errUnwell = errors.New("something is wrong")

// answersAs says whether the witness of a configuration runs here.
func answersAs(ctx context.Context, cfg *Config) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	// Whose certificate it is does not matter: nothing is told and nothing believed but a name.
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	schemes := []string{cfg.scheme(portHTTP), "https://", "http://"} // its own first: a wrong one is a refused login in the log
	for _, scheme := range schemes {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+cfg.HTTP.Listen+"/healthz", http.NoBody)
		if err != nil {
			return false
		}
		res, err := client.Do(req)
		if err != nil {
			continue
		}
		_ = res.Body.Close()
		if res.Header.Get("Quorate-Node") == cfg.Node {
			return true
		}
	}
	return false
}

func one(grave bool, do, format string, args ...any) []doctor.Problem {
	return []doctor.Problem{{Grave: grave, Text: fmt.Sprintf(format, args...), Do: do}}
}

func checkConfig(_ context.Context, p *patient) []doctor.Problem {
	if p.fault == nil {
		return nil
	}
	return one(true, "correct the file; docs/install.md shows one", "the witness cannot start: %v", p.fault)
}

func checkSpace(_ context.Context, p *patient) []doctor.Problem {
	if p.cfg == nil {
		return nil
	}
	free, _, ok := space(existing(p.cfg.Data))
	if !ok || free >= lowSpace {
		return nil
	}
	return []doctor.Problem{{Grave: free < hw.NeedFree, Text: fmt.Sprintf("only %d MB are free in %s: a witness whose disk is full takes part in nothing", free>>20, p.cfg.Data), Steps: []witness.Remedy{
		{Text: "remove what nobody needs; this shows what is largest:", On: p.cfg.Node, Run: "du -xh / | sort -h | tail -20"},
		{Text: "if the witness has stopped for that:", On: p.cfg.Node, Run: "systemctl restart witnessd"},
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
func checkWrite(ctx context.Context, p *patient) []doctor.Problem {
	if p.cfg == nil {
		return nil
	}
	if _, err := os.Stat(p.cfg.Data); err != nil {
		return nil // it is made at the first start
	}
	f, err := os.CreateTemp(p.cfg.Data, ".doctor-*")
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
	typical, worst, beat := took[len(took)/2], took[len(took)-1], p.cfg.Timing.Heartbeat
	if typical < beat/10 && worst < beat {
		return nil
	}
	return one(typical >= beat/2, "use a disk that syncs faster, or one that nobody else uses: every decision waits for such a write",
		"a synced write takes %s, at worst %s, with a heartbeat of %s", typical.Round(time.Millisecond), worst.Round(time.Millisecond), beat)
}

// checkLog opens what the witness would open, and closes it again.
func checkLog(_ context.Context, p *patient) []doctor.Problem {
	if p.cfg == nil || p.running {
		return nil
	}
	for _, name := range []string{"node.json", "raft"} { // without them, opening would make them
		if _, err := os.Stat(filepath.Join(p.cfg.Data, name)); err != nil {
			return nil
		}
	}
	reg := prometheus.NewRegistry()
	n, err := openNode(*p.cfg, newStrangers(reg), slog.New(slog.DiscardHandler), reg)
	if err == nil {
		err = n.Close()
	}
	if err == nil || portTaken(err) {
		return nil // the check of the ports tells
	}
	return one(true, "do what it says; the other witnesses decide without this one meanwhile", "the witness would not start: %v", err)
}

func checkPorts(ctx context.Context, p *patient) []doctor.Problem {
	if p.cfg == nil || p.running {
		return nil
	}
	var out []doctor.Problem
	var lc net.ListenConfig
	for _, l := range []struct{ setting, network, addr string }{
		{"peer.listen", "tcp", p.cfg.Peer.Listen},
		{"http.listen", "tcp", p.cfg.HTTP.Listen},
		{"etcd.listen", "tcp", p.cfg.Etcd.Listen},
		{"qnetd.listen", "tcp", p.cfg.Qnetd.Listen},
		{"dns.listen", "tcp", p.cfg.DNS.Listen},
		{"dns.listen", "udp", p.cfg.DNS.Listen},
		{"dns.tls.listen", "tcp", p.cfg.DNS.TLS.Listen},
	} {
		if l.addr == "" {
			continue
		}
		var c interface{ Close() error }
		var err error
		if l.network == "udp" {
			c, err = lc.ListenPacket(ctx, "udp", l.addr)
		} else {
			c, err = lc.Listen(ctx, "tcp", l.addr)
		}
		if err == nil {
			_ = c.Close()
			continue
		}
		do := "use an address of this machine"
		if portTaken(err) {
			do = "stop the other program there (`ss -lntup` names it), or choose another port"
		}
		out = append(out, one(true, do, "%s: the witness cannot listen on %s over %s: %v", l.setting, l.addr, l.network, err)...)
	}
	return out
}

func checkDNS(ctx context.Context, p *patient) []doctor.Problem {
	if p.cfg == nil || !p.running || p.cfg.DNS.Listen == "" {
		return nil
	}
	q := new(dns.Msg).SetQuestion(".", dns.TypeSOA)
	ask := &dns.Client{Timeout: 2 * time.Second}
	var err error
	for range 3 { // one datagram may be lost
		if _, _, err = ask.ExchangeContext(ctx, q, p.cfg.DNS.Listen); err == nil {
			return nil
		}
	}
	return one(true, "look for a firewall on this machine and at the log of witnessd", "the DNS port %s does not answer: %v", p.cfg.DNS.Listen, err)
}

func checkPeers(ctx context.Context, p *patient) []doctor.Problem {
	if p.cfg == nil {
		return nil
	}
	var out []doctor.Problem
	away, others := 0, 0
	peers, _ := raft.KnownPeers(p.cfg.Data) // the file has only the first witnesses, where they were then
	if len(peers) == 0 {
		peers = p.cfg.Peers
	}
	for _, name := range slices.Sorted(maps.Keys(peers)) {
		addr := cmp.Or(peers[name], p.cfg.Peers[name])
		if name == p.cfg.Node || addr == "" {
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
		if trip > p.cfg.Timing.Heartbeat/5 {
			out = append(out, one(false, "raise timing.heartbeat on all witnesses to ten times the way, or lead must change too often", "the way to witness %s and back takes %s, with a heartbeat of %s", name, trip.Round(time.Millisecond), p.cfg.Timing.Heartbeat)...)
		}
	}
	for i := range out {
		out[i].Grave = away == others // alone it decides nothing
	}
	return out
}

func checkCertificates(_ context.Context, p *patient) []doctor.Problem {
	if p.cfg == nil {
		return nil
	}
	var out []doctor.Problem
	self := drift.Heard{Self: drift.Self{Node: cmp.Or(p.cfg.Node, "this witness"), Certificates: p.cfg.certificates()}}
	for _, f := range drift.Compare([]drift.Heard{self}, time.Now()) {
		out = append(out, doctor.Problem{Grave: f.Grave, Text: f.Text, Steps: f.Do})
	}
	return out
}

func checkClock(context.Context, *patient) []doctor.Problem {
	if synced, known := clockSynced(); synced || !known {
		return nil
	}
	return one(false, "install chrony, or switch systemd-timesyncd on: no decision depends on the clock, but certificates, signatures and records do",
		"nothing keeps the clock of this machine right")
}
