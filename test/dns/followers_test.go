//go:build integration

package dns

import (
	"fmt"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/must"
)

const (
	// insideVariable is set in the child process of TestClientFailoverTime. It lists the Debian
	// root directories.
	insideVariable = "QUORATE_FOLLOWERS_INSIDE"
	// chosenVariable lists the scenarios (table columns) to run, such as "nodata,cut-drop", or is
	// "all". Without it, the test is skipped.
	chosenVariable  = "QUORATE_ONLY"
	allColumns      = "last-good,nodata,empty,servfail,cut-servfail,cut-drop,cut-last-good,switch"
	coreDNSVariable = "QUORATE_FOLLOWERS_COREDNS"
	followedName    = "primary.pg." + Apex
	oldPrimaryIP    = "10.71.1.1"
	newPrimaryIP    = "10.71.1.2"
)

// witnessAddrs are the addresses of the three name servers. They are not loopback addresses,
// because some resolvers treat those differently.
var witnessAddrs = []string{"10.71.0.1", "10.71.0.2", "10.71.0.3"}

// TestClientFailoverTime measures how long resolvers, proxies and client libraries (the followers)
// cannot reach the database after a new primary has been promoted. There is one scenario for each
// answer that the name can have while the cluster has no primary, and one for each way in which a
// witness without a quorum can behave. The test prints the tables of docs/dev/dns.md.
func TestClientFailoverTime(t *testing.T) {
	if os.Getenv(insideVariable) == "" {
		runScenariosInNamespaces(t)
		return
	}
	runFollowerScenario(t)
}

// runScenariosInNamespaces runs this test binary again for each chosen scenario, in new network,
// mount and PID namespaces, and logs the results as a table.
func runScenariosInNamespaces(t *testing.T) {
	chosen := os.Getenv(chosenVariable)
	if chosen == "" {
		t.Skipf("set %s to answers, for example last-good. The test requires programs from two Debian releases",
			chosenVariable)
	}
	self := must.Get(os.Executable())(t)
	roots := make([]string, 0, 2)
	for _, suite := range []string{"bookworm", "trixie"} {
		roots = append(roots, suite+"="+prepareDebianRoot(t, suite))
	}
	if chosen == "all" {
		chosen = allColumns
	}
	t.Setenv(coreDNSVariable, buildCoreDNS(t))
	var table followTable
	// Each scenario starts the programs again, because some of them cache an answer for an hour.
	for scenario := range strings.SplitSeq(chosen, ",") {
		cmd := exec.Command("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", self,
			"-test.run=^TestClientFailoverTime$", "-test.v", "-test.timeout=10m")
		cmd.Env = append(os.Environ(), insideVariable+"="+strings.Join(roots, ","), chosenVariable+"="+scenario)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", scenario, err, out)
		}
		table.addColumn(scenario, string(out))
	}
	t.Log("\n" + table.String())
}

// runFollowerScenario runs in the child process. It sets up the network, two databases, the name
// servers and the followers, and then measures the scenario that chosenVariable names.
func runFollowerScenario(t *testing.T) {
	for _, command := range []string{
		"mount -t proc proc /proc",
		"ip link set lo up",
		"ip link add d0 type veth peer name d1",
		"ip link set d0 up",
		"ip link set d1 up",
		"nft add table ip f",
		"nft add chain ip f in { type filter hook input priority 0 ; }",
	} {
		runCommand(t, command)
	}
	for _, ip := range append([]string{"10.71.2.1", oldPrimaryIP, newPrimaryIP}, witnessAddrs...) {
		runCommand(t, "ip addr add "+ip+"/16 dev d0")
	}
	startPostgres(t, oldPrimaryIP)
	startPostgres(t, newPrimaryIP)
	env := &followerEnv{t: t}
	for _, ip := range witnessAddrs {
		env.witnesses = append(env.witnesses, env.startNameServer(ip))
	}
	env.publishCluster(clusterWithPrimary(oldPrimaryIP))
	if !pollUntil(followTimeout, func() bool {
		return !slices.ContainsFunc(witnessAddrs, func(ip string) bool {
			return resolveFollowedName(ip+":53") != oldPrimaryIP
		})
	}) {
		t.Fatal("the witnesses do not report the first primary")
	}
	followers := env.startFollowers(os.Getenv(insideVariable))
	env.forEachConcurrently(followers, func(f follower) {
		if !pollUntil(followTimeout, func() bool { return f.currentServer() == oldPrimaryIP }) {
			t.Errorf("%s does not find the first primary", f.name)
		}
	})
	if t.Failed() {
		return
	}
	if answer, cut := strings.CutPrefix(os.Getenv(chosenVariable), "cut-"); cut {
		env.measureQuorumLoss(followers, answer)
	} else if answer == "switch" {
		env.measureSwitchover(followers)
	} else {
		env.measureFailover(followers, answer)
	}
}

const followTimeout = 75 * time.Second

// printResult prints the follower's result as a line that followTable.addColumn parses in the
// parent process.
func (f follower) printResult(lost time.Duration) {
	fmt.Printf("%s%s\t%.1f\n", resultPrefix, f.name, lost.Seconds())
}

const resultPrefix = "FOLLOWED\t"

// followTable has a row for each follower and a column for each scenario that was run.
type followTable struct {
	head  []string
	lines map[string][]string
}

// addColumn adds the results that a child process printed for one scenario.
func (f *followTable) addColumn(scenario, output string) {
	f.head = append(f.head, scenario)
	if f.lines == nil {
		f.lines = map[string][]string{}
	}
	for line := range strings.Lines(output) {
		if line, ok := strings.CutPrefix(line, resultPrefix); ok {
			name, seconds, _ := strings.Cut(strings.TrimSpace(line), "\t")
			f.lines[name] = append(f.lines[name], seconds)
		}
	}
}

func (f *followTable) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "| Follower | %s |\n", strings.Join(f.head, " | "))
	for _, name := range slices.Sorted(maps.Keys(f.lines)) {
		fmt.Fprintf(&b, "| %s | %s |\n", name, strings.Join(f.lines[name], " | "))
	}
	return b.String()
}

// followerEnv is the environment of one scenario. Each witness is only a DNS server, whose state
// the test sets directly.
type followerEnv struct {
	t         *testing.T
	index     uint64
	witnesses []*dnsfailover.StaticSource
}

// startNameServer starts the DNS server of a witness, and returns the source of its state.
func (env *followerEnv) startNameServer(ip string) *dnsfailover.StaticSource {
	source := new(dnsfailover.StaticSource)
	server := must.Get(dnsfailover.NewServer(dnsfailover.Config{
		Addrs:     []string{ip + ":53"},
		Source:    source,
		RateLimit: 200,
	}))(env.t)
	go func() { _ = server.Run(env.t.Context()) }()
	<-server.Ready()
	return source
}

func clusterWithPrimary(ip string) dnsfailover.ClusterView {
	return dnsfailover.ClusterView{Primary: new(memberAt(ip))}
}

// memberAt returns the cluster member with an address. Its name ends with the last digit of the
// address.
func memberAt(ip string) dnsfailover.Target {
	return dnsfailover.Target{Name: "pg" + ip[len(ip)-1:], Addrs: []netip.Addr{netip.MustParseAddr(ip)}}
}

// publishCluster makes all witnesses serve the given state of the cluster.
func (env *followerEnv) publishCluster(c dnsfailover.ClusterView) {
	env.t.Helper()
	env.index++
	c.Name = "pg"
	c.Zone = Apex
	c.Members = []dnsfailover.Target{memberAt(oldPrimaryIP), memberAt(newPrimaryIP)}
	if c.LastPrimary != nil && c.LastPrimary.Fenced {
		c.Members[0].Fenced = true
	}
	zone := dnsfailover.ZoneSpec{
		Name: Apex,
		NS:   []dnsfailover.NameServer{{Name: "ns1", Addrs: []netip.Addr{netip.MustParseAddr(witnessAddrs[0])}}},
	}
	view := must.Get(dnsfailover.Build(env.index, []dnsfailover.ZoneSpec{zone}, []dnsfailover.ClusterView{c}))(env.t)
	for _, w := range env.witnesses {
		w.Set(view)
	}
}

// publishNoPrimary publishes that the cluster has no primary. answer selects what the name returns
// meanwhile, and fenced tells whether the old primary is confirmed off.
func (env *followerEnv) publishNoPrimary(answer string, fenced bool) {
	last := memberAt(oldPrimaryIP)
	last.Fenced = fenced
	policy := dnsfailover.RolePolicy{WhenEmpty: dnsfailover.Policy(answer)}
	if answer == "empty" { // A name that has a fallback for stale data is never an alias.
		policy = dnsfailover.RolePolicy{WhenStale: dnsfailover.PolicyFixed, Fallback: last.Addrs}
	}
	env.publishCluster(dnsfailover.ClusterView{LastPrimary: &last, PrimaryPolicy: policy})
}

// measureFailover lets the old primary die and a new one take over, with one kind of DNS answer in
// between. It prints how long after the promotion each follower reached the new primary. The fixed
// waits are the timeline of the scenario.
func (env *followerEnv) measureFailover(followers []follower, answer string) {
	// A dead host does not respond at all.
	runCommand(env.t, "nft add rule ip f in tcp dport 5432 ip daddr "+oldPrimaryIP+" drop")
	promotedAt := time.Now().Add(8 * time.Second)
	var polling sync.WaitGroup
	polling.Go(func() {
		env.forEachConcurrently(followers, func(f follower) {
			pollUntil(time.Until(promotedAt)+followTimeout, func() bool { return f.currentServer() == newPrimaryIP })
			f.printResult(min(time.Since(promotedAt), followTimeout))
		})
	})
	time.Sleep(2 * time.Second)
	env.publishNoPrimary(answer, false) // The lease of the old primary has expired.
	time.Sleep(4 * time.Second)
	env.publishNoPrimary(answer, true) // The old primary is confirmed off.
	time.Sleep(time.Until(promotedAt))
	env.publishCluster(clusterWithPrimary(newPrimaryIP))
	polling.Wait()
}

// measureQuorumLoss takes the quorum from one witness after the other, for 30 s each, while the
// database is healthy. Every witness gets a turn, because most followers prefer one server. answer
// is the policy of a witness without a quorum. For each follower, it prints the total time in which
// a client failed or waited longer than a second.
func (env *followerEnv) measureQuorumLoss(followers []follower, answer string) {
	const turn = 30 * time.Second
	view := clusterWithPrimary(oldPrimaryIP)
	view.PrimaryPolicy.WhenStale = dnsfailover.Policy(answer)
	env.publishCluster(view)
	var polling sync.WaitGroup
	polling.Go(func() {
		env.forEachConcurrently(followers, func(f follower) {
			lost, last := time.Duration(0), time.Now()
			pollUntil(3*turn, func() bool {
				if f.currentServer() != oldPrimaryIP || time.Since(last) > time.Second {
					lost += time.Since(last)
				}
				last = time.Now()
				return false
			})
			f.printResult(lost)
		})
	})
	for _, w := range env.witnesses {
		w.SetQuorumContactAge(time.Minute)
		time.Sleep(turn)
		w.SetQuorumContactAge(0)
	}
	polling.Wait()
}

// forEachConcurrently calls do for all followers at the same time, and waits for all calls.
func (env *followerEnv) forEachConcurrently(followers []follower, do func(f follower)) {
	var wg sync.WaitGroup
	for _, f := range followers {
		wg.Go(func() { do(f) })
	}
	wg.Wait()
}

// pollUntil calls ok every 250 ms, and reports whether it returned true within the limit.
func pollUntil(limit time.Duration, ok func() bool) bool {
	for began := time.Now(); time.Since(began) < limit; time.Sleep(250 * time.Millisecond) {
		if ok() {
			return true
		}
	}
	return false
}

// runCommand splits a command at white space and runs it without a shell. It fails the test on an
// error.
func runCommand(t *testing.T, command string) {
	t.Helper()
	args := strings.Fields(command)
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
}
