package cli

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/membership/enroll"
)

// printedCommandPattern matches a suggested command. The first group is the machine in its prompt,
// and the second is the command.
var printedCommandPattern = regexp.MustCompile(`(?m)^ +([a-z0-9-]*)\$ (.+)$`)

// standingAdvice matches the advice that these clusters always get, because they have only untested
// BMCs.
var standingAdvice = regexp.MustCompile(`(?m)^.*demo: (pg\d is primary, ` +
	`but a failure of db\d and its BMC|the fence devices of .* are untested:).*\n( .*\n)*`)

// onlyProblemCount matches the output of the doctor if all its findings were standing advice.
var onlyProblemCount = regexp.MustCompile(`^\d problems? found in `)

// runWithoutStandingAdvice runs a command and returns its output without the standing advice.
func (w *remediationFixture) runWithoutStandingAdvice(command string) string {
	w.t.Helper()
	return standingAdvice.ReplaceAllString(w.runCommand(command), "")
}

// TestPrintedRemediationsFixTheProblem breaks something, and then runs only the commands that
// `status` suggests, until no problem is left. `doctor` and `cluster explain` must suggest the same
// first command.
func TestPrintedRemediationsFixTheProblem(t *testing.T) {
	for _, c := range []struct {
		name  string
		begin []string // begin has events, or commands of witnessctl.
		first string   // first is the command that must be suggested first.
	}{
		{"a failed primary stays off", []string{"pg1 dies"}, "witnessctl fence on db1"},
		{
			"held without a proof",
			[]string{"bmc silent", "pg1 dies", "a minute passes", "a minute passes"},
			"witnessctl fence confirm-off db1",
		},
		{
			"held by the blast radius",
			[]string{"witnessctl fence off db3 --yes --reason test", "pg2 stops", "pg1 dies"},
			"db2$ systemctl restart patroni",
		},
		{"held without a candidate", []string{"pg2 stops", "pg3 stops", "pg1 dies"}, "db2$ systemctl restart patroni"},
		{
			"held by the rate",
			[]string{
				"one power-off in an hour",
				"witnessctl fence off db1 --yes --reason test --override fence.primary",
				"witnessctl fence on db1 --reason test",
				"pg1 is back",
				"witnessctl switchover demo --to pg1 --reason test",
				"pg1 dies",
			},
			"witnessctl fence off db1 --override fence.rate",
		},
		{"held because all hosts are silent", []string{"all hosts are silent", "pg1 dies"}, "witnessctl fence off db1"},
		{
			"held by Patroni's maintenance mode",
			[]string{"patroni is paused", "pg1 dies"},
			"db2$ patronictl -c /etc/patroni/config.yml resume demo",
		},
		{
			"Patroni's maintenance mode was forgotten",
			[]string{"patroni is paused"},
			"db1$ patronictl -c /etc/patroni/config.yml resume demo",
		},
		{"a replica is away", []string{"pg3 stops"}, "db3$ systemctl restart patroni"},
		{"a replica cannot start", []string{"pg3 fails"}, "db3$ patronictl -c /etc/patroni/config.yml reinit demo pg3"},
		{
			"a host was powered off and forgotten",
			[]string{"witnessctl fence off db3 --yes --reason test"},
			"witnessctl fence on db3",
		},
		{
			"a request waits",
			[]string{"policy two-person", "witnessctl fence off db3 --yes --by anna --reason test"},
			"witnessctl fence approve",
		},
		{"a lost witness", []string{"w2 dies"}, "w2$ systemctl restart witnessd"},
		{"an older witness", []string{"w3 is older"}, "w3$ systemctl restart witnessd"},
		{"a disk that fills", []string{"the disk of w2 fills"}, "w2$ du -xh /"},
		{"a witness without a vote", []string{"w3 has no vote"}, "witnessctl witness promote w3"},
		{"a removed witness that stays", []string{"w4 is removed, and stays"}, "witnessctl witness remove w4"},
		{"an expired certificate", []string{"anna's certificate ends"}, "witnessctl cert issue anna"},
		{
			"a corosync cluster without a vote",
			[]string{"a corosync cluster without its nodes"},
			"n1$ systemctl restart corosync-qdevice",
		},
		{
			"a corosync cluster without one node",
			[]string{"a corosync cluster without its nodes", "n1 connects"},
			"n2$ systemctl restart corosync-qdevice",
		},
		{
			"a forced name",
			[]string{"witnessctl apply -f testdata/pool.yaml", "witnessctl dns override web north down --reason test"},
			"witnessctl dns override web north clear",
		},
		{
			"a held pool",
			[]string{"witnessctl apply -f testdata/pool.yaml", "witnessctl dns override web hold --reason test"},
			"witnessctl dns override web release",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newRemediationFixture(t)
			w.triggerEvent("power-on is manual") // Otherwise an operator would have less to do.
			w.applyCommand(memlog.MarkDevicesTested(w.mem.State()))
			for _, what := range c.begin {
				w.performStep(what)
			}
			text := w.runWithoutStandingAdvice("status")
			steps := printedCommandPattern.FindAllStringSubmatch(text, -1)
			if len(steps) == 0 || !strings.HasPrefix(formatPrintedCommand(steps[0]), c.first) {
				t.Fatalf("status names no way out, or another one than %q:\n%s", c.first, text)
			}
			if at := w.mem.State().Cluster("demo"); at.PendingFence != nil {
				if why := w.runCommand("cluster explain demo"); !strings.Contains(why, steps[0][0]) {
					t.Errorf("explain does not name %q:\n%s", steps[0][0], why)
				}
			}
			if doc := w.runCommand("doctor --config /nonexistent"); !strings.Contains(doc, steps[0][0]) {
				t.Errorf("the doctor does not name %q:\n%s", steps[0][0], doc)
			}
			w.followRemediations()
		})
	}
}

// formatPrintedCommand formats a match of printedCommandPattern as "HOST$ COMMAND", or as the bare
// command if it names no host.
func formatPrintedCommand(m []string) string { return strings.TrimPrefix(m[1]+"$ "+m[2], "$ ") }

// remediationFixture is a fixture that acts as an operator who runs the commands that witnessctl
// suggests.
type remediationFixture struct {
	*fixture
	log     strings.Builder
	reports fakeDriftDetector
	nodes   map[uint32]uint64 // nodes maps each connected corosync node to the number of its next message.
}

// followRemediations runs the first command that `status` suggests, until it suggests none.
// `doctor` must then find no problem.
func (w *remediationFixture) followRemediations() {
	w.t.Helper()
	for range 12 {
		text := w.runWithoutStandingAdvice("status")
		fmt.Fprintln(&w.log, text)
		steps := printedCommandPattern.FindAllStringSubmatch(text, -1)
		if len(steps) == 0 {
			doc := w.runWithoutStandingAdvice("doctor --config /nonexistent")
			switch {
			case strings.HasPrefix(doc, "no problems found"), onlyProblemCount.MatchString(doc):
				return
			case strings.Contains(doc, "no action is needed now"):
				w.performStep("a minute passes")
				continue
			}
			w.t.Fatalf("nothing is left to do, and not all is well: %s\n%s", doc, w.log.String())
		}
		w.performStep(formatPrintedCommand(steps[0]))
	}
	w.t.Fatalf("the printed commands lead in a circle:\n%s", w.log.String())
}

// performStep runs a witnessctl command or simulates an event, and then lets Patroni and the Raft
// leader react.
func (w *remediationFixture) performStep(what string) {
	w.t.Helper()
	fmt.Fprintln(&w.log, ">>>", what)
	if args, ok := strings.CutPrefix(what, "witnessctl "); ok {
		if strings.HasPrefix(args, "fence off") && !strings.Contains(args, "--yes") {
			args += " --yes" // An operator would type the name of the host.
		}
		if strings.HasPrefix(args, "cert issue") {
			args += " --out " + w.t.TempDir()
		}
		if strings.HasPrefix(args, "fence confirm-off") {
			w.isBMCUnreachable = false // The operator who checks the machine also repairs its BMC.
		}
		fmt.Fprintln(&w.log, w.runCommand(args))
		if strings.HasPrefix(args, "witness ") {
			w.applyMembershipChange(splitWords(args))
		}
		w.updateCertificateWarnings()
	} else {
		w.simulateEvent(what)
	}
	w.runPatroniLoop()
	w.runUntilIdle()
	w.runPatroniLoop()
}

var demoMembers = []string{"pg1", "pg2", "pg3"}

// simulateEvent simulates a suggested command of the form "HOST$ COMMAND", or a named event.
func (w *remediationFixture) simulateEvent(what string) {
	w.t.Helper()
	hostName, command, printed := strings.Cut(what, "$ ")
	member := "pg" + strings.TrimPrefix(hostName, "db")
	f := strings.Fields(what)
	switch {
	case printed && command == "systemctl restart patroni",
		printed && command == "patronictl -c /etc/patroni/config.yml reinit demo "+member:
		w.startPatroni(member)
	case printed && command == "patronictl -c /etc/patroni/config.yml resume demo":
		w.mem.Put(w.t, "config", `{"ttl":20,"loop_wait":5}`, 0)
	case printed && command == "systemctl restart corosync-qdevice":
		w.connectQdevice(hostName)
	case printed && w.runOnWitness(hostName, command):
	case printed:
		w.t.Fatalf("the test found no way to run %q on %s", command, hostName)
	case w.injectFault(what):
	case what == "pg1 is back":
		w.startPatroni("pg1")
	case what == "patroni is paused":
		w.mem.Put(w.t, "config", `{"ttl":20,"loop_wait":5,"pause":true}`, 0)
	case f[0] != "w2" && len(f) == 2 && slices.Contains([]string{"dies", "stops"}, f[1]):
		w.applyCommand(cluster.LeaseExpire{IDs: []int64{w.memberLease(f[0])}, Term: 3})
	case len(f) == 2 && f[1] == "fails":
		w.mem.Put(w.t, "members/"+f[0], `{"role":"replica","state":"start failed"}`, w.memberLease(f[0]))
	case what == "one power-off in an hour":
		w.mem.Configure(w.t, func(cfg *witness.Config) {
			cfg.Clusters[0].FenceLimit, cfg.Clusters[0].FenceWindow = 1, entry.Duration(time.Hour)
		})
	case what == "all hosts are silent":
		for _, from := range []string{"w1", "w2", "w3"} {
			for _, name := range []string{"db1", "db2", "db3"} {
				w.applyCommand(host.Observe{
					Witness: from,
					Items: []host.Observation{
						{Host: name, Kind: host.SignalReach, Down: true},
						{Host: name, Kind: host.SignalSession, Down: true},
					},
				})
			}
		}
	default:
		w.triggerEvent(what)
	}
}

// startPatroni simulates the start of Patroni on a member's host.
func (w *remediationFixture) startPatroni(member string) {
	w.t.Helper()
	id := int64(w.mem.State().Index) + 1000
	w.applyCommand(cluster.LeaseGrant{ID: id, TTL: 20})
	w.mem.Put(w.t, "members/"+member, `{"role":"replica","state":"running","xlog_location":5000000}`, id)
}

// runPatroniLoop simulates one cycle of every running Patroni. The first healthy member takes the
// leader key if it is free.
func (w *remediationFixture) runPatroniLoop() {
	w.t.Helper()
	s := w.mem.State()
	if s.KV.Get("/service/demo/leader") != nil {
		return
	}
	for _, name := range demoMembers {
		if m := s.Cluster("demo").MemberNamed(name); m != nil && m.Healthy() && !s.Host(m.Host).Fenced {

			w.mem.Promote(w.t, name, m.Lease)
			return
		}
	}
}

// fakeDriftDetector holds the reports that the witnesses make about themselves, and compares them
// as a real witness does.
type fakeDriftDetector struct{ all []drift.ReceivedReport }

func (r *fakeDriftDetector) LastDifferences() []drift.Difference {
	return drift.Compare(r.all, time.Now())
}

func (r *fakeDriftDetector) Detect(context.Context) ([]drift.WitnessReport, []drift.Difference) {
	var out []drift.WitnessReport
	for i := range r.all {
		out = append(out, r.all[i].WitnessReport)
	}
	return out, r.LastDifferences()
}

// reportOf returns the report of one witness, so that a test can change it.
func (r *fakeDriftDetector) reportOf(name string) *drift.WitnessReport {
	return &r.all[slices.IndexFunc(r.all, func(h drift.ReceivedReport) bool { return h.Node == name })].WitnessReport
}

// fakeSealer stores the CA key with the prefix of an encrypted value, but does not encrypt it.
type fakeSealer struct{}

func (fakeSealer) SealText(_, plain string) (string, error) {
	return entry.SealedPrefix + "1:" + plain, nil
}

func (fakeSealer) OpenText(_, text string) (string, error) {
	return strings.TrimPrefix(text, entry.SealedPrefix+"1:"), nil
}

// noJoinIssuer issues certificates, but rejects every join.
type noJoinIssuer struct{ *enroll.CertManager }

func (noJoinIssuer) Join(context.Context, enroll.JoinRequest, string) (enroll.JoinResult, error) {
	return enroll.JoinResult{}, entry.ErrNoQuorum
}

// newRemediationFixture returns a fixture whose witnesses detect drift between themselves and can
// issue certificates.
func newRemediationFixture(t *testing.T) *remediationFixture {
	w := &remediationFixture{nodes: map[uint32]uint64{}}
	for i := range 3 {
		w.reports.all = append(w.reports.all, drift.ReceivedReport{
			WitnessReport: drift.WitnessReport{Node: fmt.Sprintf("w%d", i+1), Version: "0.2.0", Time: time.Now()},
		})
	}
	w.fixture = newFixture(t, func(fx *fixture, o *httpapi.Options) {
		o.Drift = &w.reports
		o.CertIssuer = noJoinIssuer{
			&enroll.CertManager{Node: fx.mem, Sealer: fakeSealer{}, Log: slog.New(slog.DiscardHandler)},
		}
	})
	return w
}

// installCA gives the witnesses a CA, so that they can issue certificates.
func (w *remediationFixture) installCA() {
	w.t.Helper()
	ca := must.Get(pki.NewCA("demo", 24*time.Hour, time.Now()))(w.t)
	key := must.Get(ca.KeyPEM())(w.t)
	sealed, _ := fakeSealer{}.SealText("", string(key))
	w.applyCommand(membership.CA{Cert: string(ca.PEM()), Key: sealed, By: "anna"})
}

// updateCertificateWarnings records which certificates are about to expire, as a witness does
// periodically.
func (w *remediationFixture) updateCertificateWarnings() {
	s := w.mem.State()
	for _, c := range s.Certificates() {
		next := *c
		if next.WarningDays = s.CertificateWarningDays(c, time.Now().Unix()); next.WarningDays != c.WarningDays {
			w.applyCommand(next)
		}
	}
}

// applyMembershipChange applies the effect of `witness remove` or `witness promote` to the
// simulated list of witnesses.
func (w *remediationFixture) applyMembershipChange(args []string) {
	w.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
		switch args[1] {
		case "remove":
			n.Witnesses = slices.DeleteFunc(n.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Name == args[2] })
		case "promote":
			n.Witnesses[slices.IndexFunc(n.Witnesses, func(m adminapi.WitnessInfo) bool {
				return m.Name == args[2]
			})].Voter = true
		}
	})
}

// connectQdevice simulates the start of corosync-qdevice on a node. All connected nodes then report
// their new membership to the witnesses.
func (w *remediationFixture) connectQdevice(host string) {
	w.t.Helper()
	node := uint32(host[1] - '0')
	all := append(slices.Collect(maps.Keys(w.nodes)), node)
	slices.Sort(all)
	op := func(node uint32, op corosync.QnetdOp) {
		op.Cluster = "files"
		op.Node = node
		op.Conn = uint64(node)
		op.Number = w.nodes[node]
		w.nodes[node]++
		w.applyCommand(corosync.QnetdCmd{Owner: "w2", Boot: 1, Ops: []corosync.QnetdOp{op}})
	}
	w.nodes[node] = 0
	op(node, corosync.QnetdOp{
		Kind:       corosync.QnetdInit,
		Algorithm:  vote.FFSplit,
		Heartbeat:  8000,
		TieBreaker: vote.TieBreaker{Mode: vote.TieLowest},
		Addr:       fmt.Sprintf("10.3.0.%d:4000", node),
		TLS:        true,
		Verified:   true,
	})
	op(node, corosync.QnetdOp{Kind: corosync.QnetdConfig, Nodes: []uint32{1, 2}, Initial: true})
	for _, n := range all {
		op(n, corosync.QnetdOp{
			Kind:  corosync.QnetdMembership,
			Nodes: all,
			Ring:  vote.Ring{Node: 1, Seq: uint64(10 * len(all))},
		})
	}
}

// injectFault simulates the faults that no transcript needs. It returns false for an unknown fault.
func (w *remediationFixture) injectFault(what string) bool {
	w.t.Helper()
	switch what {
	case "anna's certificate ends":
		w.installCA()
		notBefore := time.Now().Add(-9000 * time.Hour).Unix()
		notAfter := time.Now().Add(-time.Hour).Unix()
		c := membership.Certificate{
			Serial:      "01",
			Kind:        "principal",
			Name:        "anna",
			NotBefore:   notBefore,
			NotAfter:    notAfter,
			WarningDays: -1,
		}
		w.applyCommand(c)
	case "a corosync cluster without its nodes":
		cfg := *w.mem.State().Config
		cfg.Hosts = append(slices.Clone(cfg.Hosts), host.Host{Name: "n1", Addresses: []string{"10.3.0.1"}}, host.Host{
			Name:      "n2",
			Addresses: []string{"10.3.0.2"},
		})
		cfg.Clusters = append(slices.Clone(cfg.Clusters), cluster.ClusterSpec{
			Name:    "files",
			Kind:    corosync.Name,
			Fencing: cluster.FencingOff,
			Members: []cluster.MemberSpec{
				{Name: "n1", Host: "n1", NodeID: 1}, {Name: "n2", Host: "n2", NodeID: 2},
			},
		})
		w.applyCommand(witness.Configure{Config: cfg, By: "anna"})
	case "n1 connects":
		w.connectQdevice("n1")
	case "w4 is removed, and stays":
		w.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
			n.Witnesses = append(n.Witnesses, adminapi.WitnessInfo{Name: "w4", Peer: "10.1.0.4:7400", Alive: true})
		})
		w.applyCommand(membership.RecordChange{Op: membership.OpRemove, Name: "w4", By: "anna", Reason: "it is old"})
	case "w3 has no vote":
		w.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Witnesses[2].Voter = false })
	case "w3 is older":
		w.reports.reportOf("w3").Version = "0.1.0"
	case "the disk of w2 fills":
		w.reports.reportOf("w2").HardwareProblems = []hw.HardwareProblem{
			{
				Severe:   true,
				Text:     "only 150 MB are free for the data directory",
				NextStep: "free up disk space, starting with the largest directories:",
				Command:  "du -xh / | sort -h | tail -20",
			},
		}
	default:
		return false
	}
	return true
}

// runOnWitness simulates a command that was suggested for the machine of a witness. It returns
// false for an unknown command.
func (w *remediationFixture) runOnWitness(host, command string) bool {
	switch command {
	case "systemctl restart witnessd":
		w.reports.reportOf(host).Version = "0.2.0" // The operator has installed the new version, as advised.
		w.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
			for i := range n.Witnesses {
				n.Witnesses[i].Alive = n.Witnesses[i].Alive || n.Witnesses[i].Name == host
			}
		})
	case "du -xh / | sort -h | tail -20":
		w.reports.reportOf(host).HardwareProblems = nil
	default:
		return false
	}
	return true
}
