package main

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"quorate/witness"
	"quorate/witness/drift"
	"quorate/witness/httpapi"
	"quorate/witness/raft"
)

const (
	driftMethod = "drift.report" // the internal call
	driftEvery  = time.Minute
	driftBack   = 5 * time.Second // until a witness that is back is not called silent any more
	driftWait   = 3 * time.Second
	driftFresh  = time.Second // a report is as good as a new one: it runs a program
)

// drifter compares this witness with the others, at its own pace.
type drifter struct {
	node  *backend
	cfg   *Config
	under *machine
	away  *strangers
	found atomic.Pointer[[]drift.Difference]
	gauge *prometheus.GaugeVec

	mu   sync.Mutex
	self drift.Self // the last report of this witness
	made time.Time  // and when it was made
}

func newDrifter(b *backend, cfg *Config, under *machine, away *strangers, reg prometheus.Registerer) *drifter {
	d := &drifter{node: b, cfg: cfg, under: under, away: away, gauge: prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "quorate_drift", Help: "Differences between the witnesses, and certificates that end soon, as this one sees them.",
	}, []string{"id"})}
	reg.MustRegister(d.gauge)
	b.Handle(driftMethod, func(ctx context.Context, _ string, _ []byte) ([]byte, error) { return json.Marshal(d.report(ctx)) })
	return d
}

// Run compares until ctx ends.
func (d *drifter) Run(ctx context.Context) error {
	tick := time.NewTicker(driftBack)
	defer tick.Stop()
	for last := time.Now(); ; {
		select {
		case now := <-tick.C:
			if now.Sub(last) >= driftEvery || d.back() {
				last = now
				d.Look(ctx)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// back says whether a witness is heard that gave no report the last time.
func (d *drifter) back() bool {
	return slices.ContainsFunc(d.Found(), func(f drift.Difference) bool {
		return f.ID == "drift.silent" && slices.ContainsFunc(d.node.Members(), func(m raft.Member) bool {
			return slices.Contains(f.Nodes, m.Name) && time.Since(m.Heard) < driftBack
		})
	})
}

// Found returns what the last look has found.
func (d *drifter) Found() []drift.Difference {
	if f := d.found.Load(); f != nil {
		return *f
	}
	return nil
}

// Look asks all witnesses for their reports and compares them.
func (d *drifter) Look(ctx context.Context) ([]drift.Self, []drift.Difference) {
	members := d.node.Members()
	heard := make([]drift.Heard, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() { heard[i] = d.ask(ctx, m.Name) })
	}
	wg.Wait()
	found := drift.Compare(heard, time.Now())
	appliances := httpapi.Appliances(d.node.nodeInfo().Members)
	for i := range found {
		found[i].Do = witness.ForAppliances(found[i].Do, appliances)
	}
	var reports []drift.Self
	for i := range heard {
		if heard[i].Err == "" {
			reports = append(reports, heard[i].Self)
		}
	}
	if ctx.Err() != nil {
		return reports, found
	}
	d.found.Store(&found)
	d.gauge.Reset()
	for _, f := range found {
		d.gauge.WithLabelValues(f.ID).Inc()
	}
	return reports, found
}

func (d *drifter) ask(ctx context.Context, name string) drift.Heard {
	ctx, cancel := context.WithTimeout(ctx, driftWait)
	defer cancel()
	h := drift.Heard{Self: drift.Self{Node: name}}
	before := time.Now()
	raw, err := d.node.Call(ctx, name, driftMethod, nil)
	if err == nil {
		err = json.Unmarshal(raw, &h.Self)
	}
	if err != nil {
		h.Err = err.Error()
		return h
	}
	h.Node = name // whatever it says
	h.Within = time.Since(before) / 2
	h.Offset = time.UnixMilli(h.Wall).Sub(before.Add(h.Within))
	return h
}

// report is what this witness says of itself. Whoever may read may ask for it, on
// all witnesses, as often as they like.
func (d *drifter) report(ctx context.Context) drift.Self {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.made.IsZero() || time.Since(d.made) > driftFresh {
		d.self, d.made = d.examine(ctx), time.Now()
	}
	r := d.self
	r.Wall = time.Now().UnixMilli() // last, for the offset
	return r
}

func (d *drifter) examine(ctx context.Context) drift.Self {
	return drift.Self{
		Node: d.node.name, Site: d.node.site, Version: version, Level: witness.Level, Settings: d.cfg.common(),
		Certificates: d.cfg.certificates(), Sockets: openSockets(), Firewall: firewall(ctx), Stalls: d.node.Stalls(),
		Troubles: d.under.troubles(), Refused: d.away.refusals(), Rights: d.cfg.rights(),
	}
}

// common are the settings that should be the same on all witnesses.
func (c *Config) common() map[string]string {
	on := func(yes bool) string { return map[bool]string{true: "on", false: "off"}[yes] }
	return map[string]string{
		"timing.heartbeat": c.Timing.Heartbeat.String(),
		"timing.election":  c.Timing.Election.String(),
		"etcd":             on(c.Etcd.Listen != ""),
		"clear":            c.clearPorts(),
		"etcd.auth":        fingerprint(c.Etcd.Auth),
		"dns":              on(c.DNS.Listen != ""),
		"dns.tls":          on(c.DNS.TLS.Listen != ""),
		"dns.rate_limit":   strconv.FormatUint(uint64(c.DNS.rateLimit()), 10),
		"dns.keys":         c.keyFingerprint(),
		"qnetd":            on(c.Qnetd.Listen != ""),
		"probe":            fmt.Sprintf("%s/%s/%d", c.Probe.Interval, c.Probe.Timeout, c.Probe.Fall),
		"fencing.check":    c.Fencing.Check.String(),
	}
}

func (c *Config) clearPorts() string {
	return strings.Join(slices.Sorted(slices.Values(c.Clear)), "+")
}

func (c *Config) keyFingerprint() string {
	var all []string
	for _, k := range c.DNS.Keys {
		all = append(all, fmt.Sprintf("%s %t %t %s", strings.ToLower(k.Zone), k.SEP, k.Published, fingerprint(k.File)))
	}
	if len(all) == 0 {
		return ""
	}
	slices.Sort(all)
	return short(strings.Join(all, "\n"))
}

// fingerprint stands for the content of a file.
func fingerprint(path string) string {
	if path == "" {
		return ""
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return "unreadable"
	}
	return short(string(raw))
}

func short(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:6])
}

// certificates returns when the certificates that the configuration names end.
func (c *Config) certificates() []drift.Expiry {
	files := map[string]string{"dns.tls.cert": c.DNS.TLS.Cert, "qnetd.cert": c.Qnetd.Cert}
	if c.identity != nil {
		files["tls.cert"] = c.identity.Files().Cert
	}
	if c.Etcd.TLS != nil {
		files["etcd.tls.cert"] = c.Etcd.TLS.Cert
	}
	var out []drift.Expiry
	for name, path := range files {
		raw, err := os.ReadFile(path)
		if err != nil {
			continue // Validate has read it at the start
		}
		if block, _ := pem.Decode(raw); block != nil {
			if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
				out = append(out, drift.Expiry{Name: name, NotAfter: cert.NotAfter})
			}
		}
	}
	slices.SortFunc(out, func(a, b drift.Expiry) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// openSockets returns the ports of this machine that others can reach, as
// proc(5) tells them; none where there is no such file.
func openSockets() []string {
	const listening, unconnected = "0A", "07"
	var out []string
	for _, table := range []struct{ file, proto, state string }{
		{"tcp", "tcp", listening}, {"tcp6", "tcp", listening}, {"udp", "udp", unconnected}, {"udp6", "udp", unconnected},
	} {
		f, err := os.Open("/proc/self/net/" + table.file)
		if err != nil {
			continue
		}
		for lines := bufio.NewScanner(f); lines.Scan(); {
			fields := strings.Fields(lines.Text())
			if len(fields) < 4 || fields[3] != table.state {
				continue
			}
			addr, hexPort, _ := strings.Cut(fields[1], ":")
			port, err := strconv.ParseUint(hexPort, 16, 16)
			if err != nil || loopback(addr) || table.proto == "udp" && port >= firstEphemeral {
				continue
			}
			out = append(out, table.proto+"/"+strconv.FormatUint(port, 10))
		}
		_ = f.Close()
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// firstEphemeral is where Linux begins to choose ports for clients, ip(7).
const firstEphemeral = 32768

// loopback reads an address in the byte order of proc(5): words of the host.
func loopback(hexAddr string) bool {
	return strings.HasSuffix(hexAddr, "7F") && len(hexAddr) == 8 || hexAddr == "00000000000000000000000001000000"
}

// addresses differ between sites, and rules that differ in them only are alike.
var addresses = regexp.MustCompile(`\b\d{1,3}(\.\d{1,3}){3}\b|\b[0-9a-f]*:[0-9a-f:]+\b`)

// firewall is a fingerprint of the rules of nftables, or "" if this process may
// not read them or there are none.
func firewall(ctx context.Context) string {
	out, err := exec.CommandContext(ctx, "nft", "--stateless", "list", "ruleset").Output()
	if err != nil || len(out) == 0 {
		return ""
	}
	return fmt.Sprintf("%d lines (%s)", strings.Count(string(out), "\n"), short(addresses.ReplaceAllString(string(out), "address")))
}
