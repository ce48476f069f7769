//go:build integration

package vip

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/routing/routerlab"
	"github.com/quorate/quorate/witness/api"
)

// countRuns skips the test unless the benchmark is selected, and returns the number of runs.
func countRuns(t *testing.T) int {
	runs := lab.BenchRuns(t)
	if !lab.BenchPartEnabled("vip") {
		t.Skip("the part vip is not selected")
	}
	return runs
}

// keyFollowers are two hosts that move an address according to the leader key in one store.
type keyFollowers struct {
	ip    string
	hosts []*lab.Host
	etcd  []*clientv3.Client // There is one client on each host.
	lease clientv3.LeaseID

	writeTimes []time.Duration // writeTimes shows how much of a move is due to the store.
}

func newKeyFollowers(t *testing.T, store *lab.WitnessCluster, ip, prefix string, offset int) *keyFollowers {
	f := &keyFollowers{ip: ip}
	for i := 1; i <= 2; i++ {
		h := store.Lab.AddHost(t, fmt.Sprint(prefix, i), offset+i)
		f.hosts = append(f.hosts, h)
		f.etcd = append(f.etcd, etcdclient.New(t, h, store.Addrs(lab.EtcdPort)...))
	}
	return f
}

// move writes the leader key for the i-th host. It returns the milliseconds from the start of that
// write until only that host has the address.
func (f *keyFollowers) move(t *testing.T, i int) float64 {
	if f.lease == 0 {
		f.lease = must.Get(f.etcd[i].Grant(t.Context(), 3600))(t).ID
	}
	start := time.Now()
	must.Get(f.etcd[i].Put(t.Context(), leaderKey, fmt.Sprint("pg", i+1), clientv3.WithLease(f.lease)))(t)
	f.writeTimes = append(f.writeTimes, time.Since(start))
	must.NoError(t, lab.PollEvery(t.Context(), time.Minute, 200*time.Microsecond, f.ip+" to move",
		func(ctx context.Context) error {
			hasMoved := hasAddress(ctx, f.hosts[i], f.ip) && !hasAddress(ctx, f.hosts[1-i], f.ip)
			return lab.ErrorUnless(hasMoved, "not yet")
		}))
	return 1000 * time.Since(start).Seconds()
}

// TestBenchAgainstVIPManager writes the leader key as Patroni does in a promotion. The agent
// follows it on the witnesses, and vip-manager follows it on etcd. Neither side runs Patroni, which
// would only add its own delay before the write.
func TestBenchAgainstVIPManager(t *testing.T) {
	// The moves of each side vary by more than the difference between the sides.
	runs := max(countRuns(t), 101)
	l := lab.Open(t)
	w, etcd := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig}), l.StartEtcd(t, "e", 30)
	sides := []*keyFollowers{newKeyFollowers(t, w, ipv4, "db", 20), newKeyFollowers(t, etcd, "10.77.0.101", "peer", 40)}
	applyPatroniCluster(t, w, sides[0].hosts[0], sides[0].hosts[1])
	program := "/usr/local/lib/quorate-test/vip-manager2/usr/bin/vip-manager" // See test/install.sh.
	if _, err := os.Stat(program); err != nil {
		program = "/usr/bin/vip-manager"
	}
	for i, member := range []string{"pg1", "pg2"} {
		h := sides[0].hosts[i]
		section := readExampleSection(t, "agent-patroni.yaml", "demo", member, h)
		startAgent(t, w, h, strings.Replace(section, `, "`+ipv6+`"`, "", 1))
		sides[1].hosts[i].MustStart(t, lab.Command{Argv: []string{
			program, "--ip", sides[1].ip, "--netmask", "24", "--interface", "eth0", "--trigger-key", leaderKey,
			"--trigger-value", member, "--dcs-type", "etcd",
			"--dcs-endpoints", "http://" + strings.Join(etcd.Addrs(lab.EtcdPort), ",http://"),
		}})
	}
	const warmUpRuns = 2
	var milliseconds [2][]float64
	for run := range warmUpRuns + runs {
		for side, followers := range sides {
			// The random pause keeps the moves out of step with any periodic work.
			lab.Sleep(t, 300*time.Millisecond+rand.N(500*time.Millisecond))
			if elapsed := followers.move(t, run%2); run >= warmUpRuns {
				milliseconds[side] = append(milliseconds[side], elapsed)
			}
		}
	}
	const note = "from the write of the leader key until only the new primary has the address"
	result := lab.MedianResult("vip-vs-vip-manager", "ms", note, milliseconds[0], milliseconds[1])
	result.Publish(t)
	t.Logf("witness-agent: %.1f, vip-manager: %.1f", result.OursSamples, result.PeerSamples)
	t.Logf("the median write of the key took %s on the witnesses and %s on etcd",
		lab.Percentile(sides[0].writeTimes, 50), lab.Percentile(sides[1].writeTimes, 50))
	if result.Ours > result.Peer {
		t.Error("the address moves more slowly than with vip-manager and etcd")
	}
}

// TestBenchAgainstDNS measures the time from a promotion to the first write of a client. One client
// uses a caching resolver, and one uses each virtual IP. All measure the same switchovers.
func TestBenchAgainstDNS(t *testing.T) {
	const interval, maxRatio = 10 * time.Millisecond, 0.1
	runs := countRuns(t)
	p := newRedisPair(t, 10*time.Second)
	p.Witnesses.Apply(t, routerlab.ZoneYAML+fmt.Sprintf(`clusters:
- {name: %s, kind: lease, ttl: %s, fence_window: 1s, power_on: manual, zone: %s,
   members: [{name: a, host: h1, port: %d}, {name: b, host: h2, port: %[4]d}]}
`, pairs.LeaseName, p.TTL, routerlab.Zone, routerlab.RedisPort))
	resolver := routerlab.StartResolver(t, p.Lab, p.Witnesses.Client, p.Witnesses.Hosts(), pairs.LeaseName)
	byName := routerlab.StartClient(t, "dns", interval, resolver.Resolve(func(address string) routerlab.WriteFunc {
		return routerlab.WriteToRedis(p.Witnesses.Client, address)
	}))
	clients := []*routerlab.Client{p.startClient(t, ipv4, interval), p.startClient(t, ipv6, interval), byName}
	milliseconds := make([][]float64, len(clients))
	for _, age := range routerlab.RandomCacheAges(runs) {
		p.primary = p.Heal(t)
		resolver.WaitCacheAge(t, age)
		p.switchOver(t)
		// The witnesses record the event before Redis is promoted, so the times include that
		// promotion.
		var body struct{ Events []api.Event }
		must.NoError(t, p.Witnesses.Get(t.Context(), "/v1/events?consistent=true&kind=promoted", &body))
		promoted := body.Events[len(body.Events)-1].Time
		for i, c := range clients {
			elapsed := c.WaitWrite(t, promoted, p.primary.Name).Sub(promoted)
			milliseconds[i] = append(milliseconds[i], 1000*elapsed.Seconds())
		}
		for _, w := range p.Client.Writes() {
			if w.Acked && w.End.After(promoted) {
				t.Logf("Redis accepted the first write over its Unix socket after %s", w.End.Sub(promoted))
				break
			}
		}
	}
	for i, family := range []string{"ipv4", "ipv6"} {
		const note = "from the promotion to the first write, by virtual IP and by Unbound with a TTL of 5s"
		result := lab.MedianResult("vip-"+family+"-vs-dns", "ms", note, milliseconds[i], milliseconds[2])
		result.Publish(t)
		t.Logf("%s: %.0f, DNS: %.0f", family, result.OursSamples, result.PeerSamples)
		if result.Ours > maxRatio*result.Peer {
			t.Errorf("the %s address takes more than %g times as long as DNS", family, maxRatio)
		}
	}
}
