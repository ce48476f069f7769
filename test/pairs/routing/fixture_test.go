//go:build integration

package routing

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

// These are the names and addresses that the examples of docs/guides/client-routing.md use.
const (
	zone        = "db.example.org"
	primaryName = "primary.shop." + zone
	ipA         = "10.0.1.21"
	ipB         = "10.0.1.22"
	vip         = "10.0.1.100"
)

// roleScript is the script driver of the members. A member is the primary while the file "primary"
// exists, and that file holds the time of the promotion.
const roleScript = `cd "$(dirname "$0")"
case $1 in
promote) date +%s.%N >primary ;;
demote | stop) rm -f primary ;;
monitor) [ ! -e primary ] || exit 8 ;;
position | follow) exit 3 ;;
esac`

// fixture is three witnesses and the two members of the lease cluster shop.
type fixture struct {
	*lab.WitnessCluster
	a, b *member
}

type member struct {
	*lab.Host
	dir string
}

// newFixture starts the witnesses, creates the hosts, and configures the cluster shop with the
// additional YAML keys in clusterKeys. Member b serves on a different port than a, which among DNS
// records only SRV can express.
func newFixture(t *testing.T, clusterKeys string) *fixture {
	l := lab.Open(t)
	r := &fixture{WitnessCluster: l.InitWitnesses(t, lab.WitnessOptions{})}
	r.Client.Run(t, "install", "-D", "-t", l.DataDir()+"/sbin", lab.Build(t, "cmd/witness-agent"))
	add := func(name, ip string) *member {
		m := &member{Host: l.AddRoutedHost(t, name, ip), dir: filepath.Join(l.DataDir(), name)}
		lab.WriteFile(t, m.dir, "role", roleScript)
		// The guide's programs expect the agent and its state at the paths that the package uses.
		m.Boot(t, "mount -t tmpfs run /run; mount -t tmpfs lib /var/lib; mount -t overlay overlay -o lowerdir="+
			l.DataDir()+"/sbin:/usr/sbin /usr/sbin")
		return m
	}
	r.a, r.b = add("a", ipA), add("b", ipB)
	r.Apply(t, fmt.Sprintf(`sites: [{name: north}, {name: south}, {name: west}]
hosts: [{name: h1, site: north, addresses: [%s]}, {name: h2, site: north, addresses: [%s]}]
zones: [{name: %s, ns: [{name: w1.example.org., address: 10.0.1.11}], records: "app CNAME primary.shop"}]
clusters:
- {name: shop, kind: lease, fencing: self, self_fencing: software, srv_service: shop, zone: %[3]s, %s,
   members: [{name: a, host: h1, port: 5433}, {name: b, host: h2, port: 5434}]}
`, ipA, ipB, zone, clusterKeys))
	return r
}

// startAgents starts both agents, with the lines in more added to their lease configuration. They
// also manage the virtual IP. It waits until a is the primary and b could take over.
func (r *fixture) startAgents(t *testing.T, more string) {
	for _, m := range []*member{r.a, r.b} {
		config := lab.WriteFile(t, m.dir, "agent.yaml", fmt.Sprintf(
			"witnesses: [%s]\nca: %s\ncert: %s\nkey: %s\nreset: none\nstop_timeout: 10s\nleases:\n- name: shop\n"+
				"  member: %s\n  script: {command: [/bin/sh, %s/role]}\n  %s\n",
			r.URLs(), r.Admin.CA, r.Admin.Cert, r.Admin.Key, m.Name(), m.dir, strings.ReplaceAll(more, "\n", "\n  "))+
			formatVirtualIP(t, m))
		m.MustStart(t, lab.Command{Argv: []string{"witness-agent", "run", "--config", config}})
		r.waitRole(t, "primary/a")
	}
	r.waitReady(t, r.b)
}

// waitRole waits until the witnesses confirm a role, which is given as a path such as "primary/a".
func (r *fixture) waitRole(t *testing.T, role string) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, role, func(ctx context.Context) error {
		return r.Get(ctx, "/v1/clusters/shop/role/"+role, nil)
	})
}

func (r *fixture) waitReady(t *testing.T, m *member) {
	t.Helper()
	pairs.WaitReady(t, r.WitnessCluster, "shop", m.Name())
}

// switchTo performs a switchover to m, and waits until m is the primary.
func (r *fixture) switchTo(t *testing.T, m *member) {
	t.Helper()
	r.waitReady(t, m)
	r.Ctl(t, "switchover", "shop", "--to", m.Name(), "--by", "anna", "--reason", "a drill")
	r.waitRole(t, "primary/"+m.Name())
}

// readExample returns a file that the guide shows.
func readExample(t *testing.T, file string) string {
	return lab.ReadExample(t, "client-routing/"+file)
}

// formatVirtualIP returns the guide's virtual_ips section for a member, without the IPv6 address.
func formatVirtualIP(t *testing.T, m *member) string {
	_, entry, _ := strings.Cut(readExample(t, "agent.yaml"), "virtual_ips:\n")
	forMember := strings.NewReplacer("member: a", "member: "+m.Name(), `, "2001:db8:1::100"`, "")
	return "virtual_ips:\n" + forMember.Replace(entry)
}

// startAgentCheck starts `witness-agent agent-check` on a host, with the guide's options.
func (r *fixture) startAgentCheck(t *testing.T, h *lab.Host) *lab.Process {
	options := strings.NewReplacer("OPTIONS=", "", `"`, "", "/etc/quorate/ca.pem", r.Admin.CA).
		Replace(readExample(t, "haproxy-agent-check"))
	argv := append([]string{lab.Build(t, "cmd/witness-agent"), "agent-check"}, strings.Fields(options)...)
	return h.MustStart(t, lab.Command{Name: "agent-check", Argv: argv})
}

// startHAProxy starts HAProxy on a host with the given configuration sections. It replaces their
// listening port with port, and adapts the CA file and the server addresses to the test.
func (r *fixture) startHAProxy(t *testing.T, h *lab.Host, port int, sections string) *lab.Process {
	bind := fmt.Sprint("bind :", port)
	sections = strings.NewReplacer("bind :5432", bind, "bind :3306", bind, "/etc/haproxy/ca.pem", r.Admin.CA,
		"10.0.1.21:3306", ipA+":5433", "10.0.2.21:3306", ipB+":5434").Replace(sections)
	config := lab.WriteFile(t, r.Lab.DataDir(), fmt.Sprint("haproxy", port),
		"global\n  maxconn 100\n  nbthread 1\ndefaults\n  mode tcp\n  timeout connect 3s\n  timeout client 1h\n"+
			"  timeout server 1h\n"+sections)
	return h.MustStart(t, lab.Command{
		Name: fmt.Sprint("haproxy", port),
		Argv: []string{"haproxy", "-db", "-f", config},
	})
}

// startKeepalived starts keepalived on each member, with the configuration that config returns for
// that member.
func (r *fixture) startKeepalived(t *testing.T, config func(m *member) string) {
	for _, m := range []*member{r.a, r.b} {
		m.MustStart(t, lab.Command{
			Argv: []string{"keepalived", "-nlP", "-f", lab.WriteFile(t, m.dir, "keepalived.conf", config(m))},
		})
	}
}

// plainVRRP returns a typical keepalived configuration for an address. It does not track the lease.
func plainVRRP(m *member, address string) string {
	priority := map[string]int{"a": 150, "b": 100}[m.Name()]
	return fmt.Sprintf("vrrp_instance plain {\n interface eth0\n virtual_router_id 9\n priority %d\n"+
		" virtual_ipaddress {\n %s/24\n }\n}\n", priority, address)
}
