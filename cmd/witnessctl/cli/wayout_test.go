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

// step is a command as it is printed: behind the prompt of the machine that it is for.
var step = regexp.MustCompile(`(?m)^ +([a-z0-9-]*)\$ (.+)$`)

// standingAdvice matches the advice that these clusters always get, because they have only untested BMCs.
var standingAdvice = regexp.MustCompile(`(?m)^.*demo: (pg\d is primary, but a failure of db\d and its BMC|the fence devices of .* are untested:).*\n( .*\n)*`)

// onlyProblemCount matches the output of the doctor if all its findings were standing advice.
var onlyProblemCount = regexp.MustCompile(`^\d problems? found in `)

// readFaults runs a command and returns its output without the standing advice.
func (w *walker) readFaults(command string) string {
	w.t.Helper()
	return standingAdvice.ReplaceAllString(w.command(command), "")
}

// TestTheWayOutIsPrinted breaks something, and then does nothing but what status says,
// until nothing is left to do. The doctor and explain have to name the same commands.
func TestTheWayOutIsPrinted(t *testing.T) {
	for _, c := range []struct {
		name  string
		begin []string // events, or commands of witnessctl
		first string   // the command that is named first
	}{
		{"a failed primary stays off", []string{"pg1 dies"}, "witnessctl fence on db1"},
		{"held without a proof", []string{"bmc silent", "pg1 dies", "a minute passes", "a minute passes"}, "witnessctl fence confirm-off db1"},
		{"held by the blast radius", []string{"witnessctl fence off db3 --yes --reason test", "pg2 stops", "pg1 dies"}, "db2$ systemctl restart patroni"},
		{"held without a candidate", []string{"pg2 stops", "pg3 stops", "pg1 dies"}, "db2$ systemctl restart patroni"},
		{"held by the rate", []string{"one power-off in an hour", "witnessctl fence off db1 --yes --reason test --override fence.primary", "witnessctl fence on db1 --reason test", "pg1 is back", "witnessctl switchover demo --to pg1 --reason test", "pg1 dies"}, "witnessctl fence off db1 --override fence.rate"},
		{"held because all hosts are silent", []string{"all hosts are silent", "pg1 dies"}, "witnessctl fence off db1"},
		{"held by Patroni's maintenance mode", []string{"patroni is paused", "pg1 dies"}, "db2$ patronictl -c /etc/patroni/config.yml resume demo"},
		{"Patroni's maintenance mode was forgotten", []string{"patroni is paused"}, "db1$ patronictl -c /etc/patroni/config.yml resume demo"},
		{"a replica is away", []string{"pg3 stops"}, "db3$ systemctl restart patroni"},
		{"a replica cannot start", []string{"pg3 fails"}, "db3$ patronictl -c /etc/patroni/config.yml reinit demo pg3"},
		{"a host was powered off and forgotten", []string{"witnessctl fence off db3 --yes --reason test"}, "witnessctl fence on db3"},
		{"a request waits", []string{"policy two-person", "witnessctl fence off db3 --yes --by anna --reason test"}, "witnessctl fence approve"},
		{"a lost witness", []string{"w2 dies"}, "w2$ systemctl restart witnessd"},
		{"an older witness", []string{"w3 is older"}, "w3$ systemctl restart witnessd"},
		{"a disk that fills", []string{"the disk of w2 fills"}, "w2$ du -xh /"},
		{"a witness without a vote", []string{"w3 has no vote"}, "witnessctl witness promote w3"},
		{"a removed witness that stays", []string{"w4 is removed, and stays"}, "witnessctl witness remove w4"},
		{"an expired certificate", []string{"anna's certificate ends"}, "witnessctl cert issue anna"},
		{"a corosync cluster without a vote", []string{"a corosync cluster without its nodes"}, "n1$ systemctl restart corosync-qdevice"},
		{"a corosync cluster without one node", []string{"a corosync cluster without its nodes", "n1 connects"}, "n2$ systemctl restart corosync-qdevice"},
		{"a forced name", []string{"witnessctl apply -f testdata/pool.yaml", "witnessctl dns override web north down --reason test"}, "witnessctl dns override web north clear"},
		{"a held pool", []string{"witnessctl apply -f testdata/pool.yaml", "witnessctl dns override web hold --reason test"}, "witnessctl dns override web release"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWalker(t)
			w.event("power-on is manual") // Otherwise an operator would have less to do.
			w.apply(memlog.MarkDevicesTested(w.mem.State()))
			for _, what := range c.begin {
				w.do(what)
			}
			text := w.readFaults("status")
			steps := step.FindAllStringSubmatch(text, -1)
			if len(steps) == 0 || !strings.HasPrefix(prompt(steps[0]), c.first) {
				t.Fatalf("status names no way out, or another one than %q:\n%s", c.first, text)
			}
			if at := w.mem.State().Cluster("demo"); at.PendingFence != nil {
				if why := w.command("cluster explain demo"); !strings.Contains(why, steps[0][0]) {
					t.Errorf("explain does not name %q:\n%s", steps[0][0], why)
				}
			}
			if doc := w.command("doctor --config /nonexistent"); !strings.Contains(doc, steps[0][0]) {
				t.Errorf("the doctor does not name %q:\n%s", steps[0][0], doc)
			}
			w.walk()
		})
	}
}

func prompt(m []string) string { return strings.TrimPrefix(m[1]+"$ "+m[2], "$ ") }

// walker does what it reads.
type walker struct {
	*trio
	log     strings.Builder
	reports reports
	nodes   map[uint32]uint64 // of a corosync cluster that are connected, with the next message of each
}

// walk ends when status names nothing to do, and then everything has to be well.
func (w *walker) walk() {
	w.t.Helper()
	for range 12 {
		text := w.readFaults("status")
		fmt.Fprintln(&w.log, text)
		steps := step.FindAllStringSubmatch(text, -1)
		if len(steps) == 0 {
			doc := w.readFaults("doctor --config /nonexistent")
			switch {
			case strings.HasPrefix(doc, "no problems found"), onlyProblemCount.MatchString(doc):
				return
			case strings.Contains(doc, "no action is needed now"):
				w.do("a minute passes")
				continue
			}
			w.t.Fatalf("nothing is left to do, and not all is well: %s\n%s", doc, w.log.String())
		}
		w.do(prompt(steps[0]))
	}
	w.t.Fatalf("the printed commands lead in a circle:\n%s", w.log.String())
}

// do makes something happen, or runs a command as it was printed, and lets the hosts
// do what they do by themselves.
func (w *walker) do(what string) {
	w.t.Helper()
	fmt.Fprintln(&w.log, ">>>", what)
	if args, ok := strings.CutPrefix(what, "witnessctl "); ok {
		if strings.HasPrefix(args, "fence off") && !strings.Contains(args, "--yes") {
			args += " --yes" // a person types the name of the host
		}
		if strings.HasPrefix(args, "cert issue") {
			args += " --out " + w.t.TempDir()
		}
		if strings.HasPrefix(args, "fence confirm-off") {
			w.silent = false // who stands before the machine mends it, too
		}
		fmt.Fprintln(&w.log, w.command(args))
		if strings.HasPrefix(args, "witness ") {
			w.membership(splitWords(args))
		}
		w.warn()
	} else {
		w.happen(what)
	}
	w.patroniTurns()
	w.work()
	w.patroniTurns()
}

var members3 = []string{"pg1", "pg2", "pg3"}

func (w *walker) happen(what string) {
	w.t.Helper()
	hostName, command, printed := strings.Cut(what, "$ ")
	member := "pg" + strings.TrimPrefix(hostName, "db")
	f := strings.Fields(what)
	switch {
	case printed && command == "systemctl restart patroni", printed && command == "patronictl -c /etc/patroni/config.yml reinit demo "+member:
		w.start(member)
	case printed && command == "patronictl -c /etc/patroni/config.yml resume demo":
		w.mem.Put(w.t, "config", `{"ttl":20,"loop_wait":5}`, 0)
	case printed && command == "systemctl restart corosync-qdevice":
		w.connects(hostName)
	case printed && w.onWitness(hostName, command):
	case printed:
		w.t.Fatalf("nobody could run %q on %s", command, hostName)
	case w.fails(what):
	case what == "pg1 is back":
		w.start("pg1")
	case what == "patroni is paused":
		w.mem.Put(w.t, "config", `{"ttl":20,"loop_wait":5,"pause":true}`, 0)
	case f[0] != "w2" && len(f) == 2 && (f[1] == "dies" || f[1] == "stops"):
		w.apply(cluster.LeaseExpire{IDs: []int64{w.lease(f[0])}, Term: 3})
	case len(f) == 2 && f[1] == "fails":
		w.mem.Put(w.t, "members/"+f[0], `{"role":"replica","state":"start failed"}`, w.lease(f[0]))
	case what == "one power-off in an hour":
		w.mem.Configure(w.t, func(cfg *witness.Config) {
			cfg.Clusters[0].FenceLimit, cfg.Clusters[0].FenceWindow = 1, entry.Duration(time.Hour)
		})
	case what == "all hosts are silent":
		for _, from := range []string{"w1", "w2", "w3"} {
			for _, name := range []string{"db1", "db2", "db3"} {
				w.apply(host.Observe{Witness: from, Items: []host.Observation{{Host: name, Kind: host.SignalReach, Down: true}, {Host: name, Kind: host.SignalSession, Down: true}}})
			}
		}
	default:
		w.event(what)
	}
}

// start is the start of Patroni on a host.
func (w *walker) start(member string) {
	w.t.Helper()
	id := int64(w.mem.State().Index) + 1000
	w.apply(cluster.LeaseGrant{ID: id, TTL: 20})
	w.mem.Put(w.t, "members/"+member, `{"role":"replica","state":"running","xlog_location":5000000}`, id)
}

// patroniTurns is one turn of the loop of every Patroni that runs: a healthy one takes
// the leader key if nobody has it.
func (w *walker) patroniTurns() {
	w.t.Helper()
	s := w.mem.State()
	if s.KV.Get("/service/demo/leader") != nil {
		return
	}
	for _, name := range members3 {
		if m := s.Cluster("demo").MemberNamed(name); m != nil && m.Healthy() && !s.Host(m.Host).Fenced {

			w.mem.Promote(w.t, name, m.Lease)
			return
		}
	}
}

// reports are what the witnesses of a trio say of themselves, compared as they are by
// a real one.
type reports struct{ all []drift.ReceivedReport }

func (r *reports) LastDifferences() []drift.Difference { return drift.Compare(r.all, time.Now()) }

func (r *reports) Detect(context.Context) ([]drift.WitnessReport, []drift.Difference) {
	var out []drift.WitnessReport
	for i := range r.all {
		out = append(out, r.all[i].WitnessReport)
	}
	return out, r.LastDifferences()
}

// of is the report of one witness.
func (r *reports) of(name string) *drift.WitnessReport {
	return &r.all[slices.IndexFunc(r.all, func(h drift.ReceivedReport) bool { return h.Node == name })].WitnessReport
}

// signer keeps the key of the authority in the log, sealed in name only.
type signer struct{}

func (signer) SealText(_, plain string) (string, error) {
	return entry.SealedPrefix + "1:" + plain, nil
}

func (signer) OpenText(_, text string) (string, error) {
	return strings.TrimPrefix(text, entry.SealedPrefix+"1:"), nil
}

// issuer lets nobody join.
type issuer struct{ *enroll.CertManager }

func (issuer) Join(context.Context, enroll.JoinRequest, string) (enroll.JoinResponse, error) {
	return enroll.JoinResponse{}, entry.ErrNoQuorum
}

// newWalker has witnesses that compare themselves, and sign.
func newWalker(t *testing.T) *walker {
	w := &walker{nodes: map[uint32]uint64{}}
	for i := range 3 {
		w.reports.all = append(w.reports.all, drift.ReceivedReport{WitnessReport: drift.WitnessReport{Node: fmt.Sprintf("w%d", i+1), Version: "0.2.0", Time: time.Now()}})
	}
	w.trio = newTrio(t, func(tr *trio, o *httpapi.Options) {
		o.Drift = &w.reports
		o.CertIssuer = issuer{&enroll.CertManager{Node: tr.mem, Sealer: signer{}, Log: slog.New(slog.DiscardHandler)}}
	})
	return w
}

// found gives the witnesses an authority, which signs from then on.
func (w *walker) found() {
	w.t.Helper()
	ca := must.Get(pki.NewCA("demo", 24*time.Hour, time.Now()))(w.t)
	key := must.Get(ca.KeyPEM())(w.t)
	sealed, _ := signer{}.SealText("", string(key))
	w.apply(membership.CA{Cert: string(ca.PEM()), Key: sealed, By: "anna"})
}

// warn does what a witness does all the time: it looks which certificates end.
func (w *walker) warn() {
	s := w.mem.State()
	for _, c := range s.Certificates() {
		next := *c
		if next.WarningDays = s.CertificateWarningDays(c, time.Now().Unix()); next.WarningDays != c.WarningDays {
			w.apply(next)
		}
	}
}

// membership does to the members what the command that was typed orders.
func (w *walker) membership(args []string) {
	w.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
		switch args[1] {
		case "remove":
			n.Witnesses = slices.DeleteFunc(n.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Name == args[2] })
		case "promote":
			n.Witnesses[slices.IndexFunc(n.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Name == args[2] })].Voter = true
		}
	})
}

// connects is the start of corosync-qdevice on a node: it and all that are there tell the
// witnesses whom they see.
func (w *walker) connects(host string) {
	w.t.Helper()
	node := uint32(host[1] - '0')
	all := append(slices.Collect(maps.Keys(w.nodes)), node)
	slices.Sort(all)
	op := func(node uint32, op corosync.QnetdOp) {
		op.Cluster, op.Node, op.Conn, op.Number = "files", node, uint64(node), w.nodes[node]
		w.nodes[node]++
		w.apply(corosync.QnetdCmd{Owner: "w2", Boot: 1, Ops: []corosync.QnetdOp{op}})
	}
	w.nodes[node] = 0
	op(node, corosync.QnetdOp{Kind: corosync.QnetdInit, Algorithm: vote.FFSplit, Heartbeat: 8000, TieBreaker: vote.TieBreaker{Mode: vote.TieLowest}, Addr: fmt.Sprintf("10.3.0.%d:4000", node), TLS: true, Verified: true})
	op(node, corosync.QnetdOp{Kind: corosync.QnetdConfig, Nodes: []uint32{1, 2}, Initial: true})
	for _, n := range all {
		op(n, corosync.QnetdOp{Kind: corosync.QnetdMembership, Nodes: all, Ring: vote.Ring{Node: 1, Seq: uint64(10 * len(all))}})
	}
}

// fails makes happen what no transcript needs; false for what it does not know.
func (w *walker) fails(what string) bool {
	w.t.Helper()
	switch what {
	case "anna's certificate ends":
		w.found()
		c := membership.Certificate{Serial: "01", Kind: "principal", Name: "anna", NotBefore: time.Now().Add(-9000 * time.Hour).Unix(), NotAfter: time.Now().Add(-time.Hour).Unix(), WarningDays: -1}
		w.apply(c)
	case "a corosync cluster without its nodes":
		cfg := *w.mem.State().Config
		cfg.Hosts = append(slices.Clone(cfg.Hosts), host.Host{Name: "n1", Addresses: []string{"10.3.0.1"}}, host.Host{Name: "n2", Addresses: []string{"10.3.0.2"}})
		cfg.Clusters = append(slices.Clone(cfg.Clusters), cluster.ClusterSpec{Name: "files", Kind: corosync.Name, Fencing: cluster.FencingOff, Members: []cluster.MemberSpec{
			{Name: "n1", Host: "n1", NodeID: 1}, {Name: "n2", Host: "n2", NodeID: 2},
		}})
		w.apply(witness.Configure{Config: cfg, By: "anna"})
	case "n1 connects":
		w.connects("n1")
	case "w4 is removed, and stays":
		w.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
			n.Witnesses = append(n.Witnesses, adminapi.WitnessInfo{Name: "w4", Peer: "10.1.0.4:7400", Alive: true})
		})
		w.apply(membership.RecordChange{Op: membership.OpRemove, Name: "w4", By: "anna", Reason: "it is old"})
	case "w3 has no vote":
		w.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Witnesses[2].Voter = false })
	case "w3 is older":
		w.reports.of("w3").Version = "0.1.0"
	case "the disk of w2 fills":
		w.reports.of("w2").HardwareProblems = []hw.HardwareProblem{{Severe: true, Text: "only 150 MB are free for the data directory", NextStep: "free up disk space, starting with the largest directories:", Command: "du -xh / | sort -h | tail -20"}}
	default:
		return false
	}
	return true
}

// onWitness runs a command that was printed for the machine of a witness; false for
// what nobody could run there.
func (w *walker) onWitness(host, command string) bool {
	switch command {
	case "systemctl restart witnessd":
		w.reports.of(host).Version = "0.2.0" // whoever was told to install it has
		w.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
			for i := range n.Witnesses {
				n.Witnesses[i].Alive = n.Witnesses[i].Alive || n.Witnesses[i].Name == host
			}
		})
	case "du -xh / | sort -h | tail -20":
		w.reports.of(host).HardwareProblems = nil
	default:
		return false
	}
	return true
}
