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
	insideVariable  = "QUORATE_FOLLOWERS_INSIDE"
	chosenVariable  = "QUORATE_ONLY" // columns to run, such as "nodata,cut-drop", or "all"; without it the test is skipped
	allColumns      = "last-good,nodata,empty,servfail,cut-servfail,cut-drop,cut-last-good,switch"
	coreDNSVariable = "QUORATE_FOLLOWERS_COREDNS"
	followed        = "primary.pg." + Apex
	oldHolder       = "10.71.1.1"
	newHolder       = "10.71.1.2"
)

// witnessAddrs are three name servers; no loopback addresses, which some resolvers treat in another way.
var witnessAddrs = []string{"10.71.0.1", "10.71.0.2", "10.71.0.3"}

// TestFollowers measures for how long the programs that follow a name are without the database after a new holder has it:
// for each answer that a name can give while nobody holds the cluster, and for each way in which a witness that is cut off can behave.
// It prints the tables of docs/dev/dns.md.
func TestFollowers(t *testing.T) {
	if os.Getenv(insideVariable) == "" {
		chosen := os.Getenv(chosenVariable)
		if chosen == "" {
			t.Skipf("set %s to answers, last-good for one: it takes the programs of two Debians", chosenVariable)
		}
		self := must.Get(os.Executable())(t)
		roots := make([]string, 0, 2)
		for _, suite := range []string{"bookworm", "trixie"} {
			roots = append(roots, suite+"="+followerRoot(t, suite))
		}
		if chosen == "all" {
			chosen = allColumns
		}
		t.Setenv(coreDNSVariable, buildCoreDNS(t))
		var table followTable
		for row := range strings.SplitSeq(chosen, ",") { // each with new programs: some remember an answer for an hour
			cmd := exec.Command("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", self, "-test.run=^TestFollowers$", "-test.v", "-test.timeout=10m")
			cmd.Env = append(os.Environ(), insideVariable+"="+strings.Join(roots, ","), chosenVariable+"="+row)
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v\n%s", row, err, out)
			}
			table.add(row, string(out))
		}
		t.Log("\n" + table.String())
		return
	}
	for _, command := range []string{
		"mount -t proc proc /proc", "ip link set lo up", "ip link add d0 type veth peer name d1", "ip link set d0 up", "ip link set d1 up",
		"nft add table ip f", "nft add chain ip f in { type filter hook input priority 0 ; }",
	} {
		sh(t, command)
	}
	for _, ip := range append([]string{"10.71.2.1", oldHolder, newHolder}, witnessAddrs...) {
		sh(t, "ip addr add "+ip+"/16 dev d0")
	}
	startPostgres(t, oldHolder)
	startPostgres(t, newHolder)
	l := &followLab{t: t}
	for _, ip := range witnessAddrs {
		l.witnesses = append(l.witnesses, l.witness(ip))
	}
	l.show(holding(oldHolder))
	if !until(followLimit, func() bool {
		return !slices.ContainsFunc(witnessAddrs, func(ip string) bool { return lookUp(ip+":53") != oldHolder })
	}) {
		t.Fatal("the witnesses do not name the first holder")
	}
	followers := l.followers(os.Getenv(insideVariable))
	l.all(followers, func(f follower) {
		if !until(followLimit, func() bool { return f.reaches() == oldHolder }) {
			t.Errorf("%s does not find the first holder", f.name)
		}
	})
	if t.Failed() {
		return
	}
	if answer, cut := strings.CutPrefix(os.Getenv(chosenVariable), "cut-"); cut {
		l.cutOff(followers, answer)
	} else if answer == "switch" {
		l.switchOver(followers)
	} else {
		l.failover(followers, answer)
	}
}

const followLimit = 75 * time.Second

func (f follower) report(lost time.Duration) {
	fmt.Printf("%s%s\t%.1f\n", followMark, f.name, lost.Seconds())
}

const followMark = "FOLLOWED\t"

// followTable has a line for each follower and a column for each row that was run.
type followTable struct {
	head  []string
	lines map[string][]string
}

func (f *followTable) add(row, output string) {
	f.head = append(f.head, row)
	if f.lines == nil {
		f.lines = map[string][]string{}
	}
	for line := range strings.Lines(output) {
		if line, ok := strings.CutPrefix(line, followMark); ok {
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

type followLab struct {
	t         *testing.T
	index     uint64
	witnesses []*dnsfailover.StaticSource
}

func (l *followLab) witness(ip string) *dnsfailover.StaticSource {
	source := new(dnsfailover.StaticSource)
	server := must.Get(dnsfailover.NewServer(dnsfailover.Config{Addrs: []string{ip + ":53"}, Source: source, RateLimit: 200}))(l.t)
	go func() { _ = server.Run(l.t.Context()) }()
	<-server.Ready()
	return source
}

func holding(ip string) dnsfailover.ClusterView {
	return dnsfailover.ClusterView{Primary: new(member(ip))}
}

func member(ip string) dnsfailover.Target {
	return dnsfailover.Target{Name: "pg" + ip[len(ip)-1:], Addrs: []netip.Addr{netip.MustParseAddr(ip)}}
}

// show publishes a state of the cluster on all witnesses.
func (l *followLab) show(c dnsfailover.ClusterView) {
	l.t.Helper()
	l.index++
	c.Name, c.Zone = "pg", Apex
	c.Members = []dnsfailover.Target{member(oldHolder), member(newHolder)}
	if c.LastPrimary != nil && c.LastPrimary.Fenced {
		c.Members[0].Fenced = true
	}
	zone := dnsfailover.ZoneSpec{Name: Apex, NS: []dnsfailover.NameServer{{Name: "ns1", Addrs: []netip.Addr{netip.MustParseAddr(witnessAddrs[0])}}}}
	view := must.Get(dnsfailover.Build(l.index, []dnsfailover.ZoneSpec{zone}, []dnsfailover.ClusterView{c}))(l.t)
	for _, w := range l.witnesses {
		w.Set(view)
	}
}

// nobody publishes that there is no holder.
func (l *followLab) nobody(answer string, fenced bool) {
	last := member(oldHolder)
	last.Fenced = fenced
	policy := dnsfailover.RolePolicy{WhenEmpty: dnsfailover.Policy(answer)}
	if answer == "empty" { // a name with a fallback for stale times is never an alias
		policy = dnsfailover.RolePolicy{WhenStale: dnsfailover.PolicyFixed, Fallback: last.Addrs}
	}
	l.show(dnsfailover.ClusterView{LastPrimary: &last, PrimaryPolicy: policy})
}

// failover lets the old holder die and another one take over, with one kind of answer in between, and reports how long
// each follower needed from then on. The times that it waits are the case that it plays.
func (l *followLab) failover(followers []follower, answer string) {
	sh(l.t, "nft add rule ip f in tcp dport 5432 ip daddr "+oldHolder+" drop") // a dead host answers nothing
	granted := time.Now().Add(8 * time.Second)
	var asking sync.WaitGroup
	asking.Go(func() {
		l.all(followers, func(f follower) {
			until(time.Until(granted)+followLimit, func() bool { return f.reaches() == newHolder })
			f.report(min(time.Since(granted), followLimit))
		})
	})
	time.Sleep(2 * time.Second)
	l.nobody(answer, false) // its lease is over
	time.Sleep(4 * time.Second)
	l.nobody(answer, true) // it is proven off
	time.Sleep(time.Until(granted))
	l.show(holding(newHolder))
	asking.Wait()
}

// cutOff takes the quorum from each witness in turn for 30 s, since most followers have a favourite, while the database is
// well. It reports the time in which a follower's client failed, or waited longer than a second.
func (l *followLab) cutOff(followers []follower, answer string) {
	const turn = 30 * time.Second
	view := holding(oldHolder)
	view.PrimaryPolicy.WhenStale = dnsfailover.Policy(answer)
	l.show(view)
	var asking sync.WaitGroup
	asking.Go(func() {
		l.all(followers, func(f follower) {
			lost, last := time.Duration(0), time.Now()
			until(3*turn, func() bool {
				if f.reaches() != oldHolder || time.Since(last) > time.Second {
					lost += time.Since(last)
				}
				last = time.Now()
				return false
			})
			f.report(lost)
		})
	})
	for _, w := range l.witnesses {
		w.SetQuorumContactAge(time.Minute)
		time.Sleep(turn)
		w.SetQuorumContactAge(0)
	}
	asking.Wait()
}

// all does something with each follower at the same time.
func (l *followLab) all(followers []follower, do func(f follower)) {
	var wg sync.WaitGroup
	for _, f := range followers {
		wg.Go(func() { do(f) })
	}
	wg.Wait()
}

func until(limit time.Duration, ok func() bool) bool {
	for began := time.Now(); time.Since(began) < limit; time.Sleep(250 * time.Millisecond) {
		if ok() {
			return true
		}
	}
	return false
}

func sh(t *testing.T, command string) {
	t.Helper()
	args := strings.Fields(command)
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
}
