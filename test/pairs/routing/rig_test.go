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

// What the blocks of docs/guides/client-routing.md speak of.
const (
	zone = "db.example.org"
	name = "primary.shop." + zone
	ipA  = "10.0.1.21"
	ipB  = "10.0.1.22"
	vip  = "10.0.1.100"
)

// role is the driver: a service that is the primary while a file is there, which has the time of that.
const role = `cd "$(dirname "$0")"
case $1 in
promote) date +%s.%N >primary ;;
demote | stop) rm -f primary ;;
monitor) [ ! -e primary ] || exit 8 ;;
position | follow) exit 3 ;;
esac`

type rig struct {
	*lab.WitnessCluster
	a, b *member
}

type member struct {
	*lab.Host
	dir string
}

// open declares the lease shop, with these further keys. b serves at another port than a, as only SRV can tell.
func open(t *testing.T, keys string) *rig {
	l := lab.Open(t)
	r := &rig{WitnessCluster: l.InitWitnesses(t, lab.WitnessOptions{})}
	r.Client.Run(t, "install", "-D", "-t", l.DataDir()+"/sbin", lab.Build(t, "cmd/witness-agent"))
	add := func(name, ip string) *member {
		m := &member{Host: l.AddRoutedHost(t, name, ip), dir: filepath.Join(l.DataDir(), name)}
		lab.WriteFile(t, m.dir, "role", role)
		// The programs of the page find the agent and its state where a package has them.
		m.Boot(t, "mount -t tmpfs run /run; mount -t tmpfs lib /var/lib; mount -t overlay overlay -o lowerdir="+l.DataDir()+"/sbin:/usr/sbin /usr/sbin")
		return m
	}
	r.a, r.b = add("a", ipA), add("b", ipB)
	r.Apply(t, fmt.Sprintf(`sites: [{name: north}, {name: south}, {name: west}]
hosts: [{name: h1, site: north, addresses: [%s]}, {name: h2, site: north, addresses: [%s]}]
zones: [{name: %s, ns: [{name: w1.example.org., address: 10.0.1.11}], records: "app CNAME primary.shop"}]
clusters:
- {name: shop, kind: lease, fencing: self, self_fencing: software, srv_service: shop, zone: %[3]s, %s,
   members: [{name: a, host: h1, port: 5433}, {name: b, host: h2, port: 5434}]}
`, ipA, ipB, zone, keys))
	return r
}

// start starts both agents, with more lines for their lease, and waits until a holds it and b could.
func (r *rig) start(t *testing.T, more string) {
	for _, m := range []*member{r.a, r.b} {
		config := lab.WriteFile(t, m.dir, "agent.yaml", fmt.Sprintf(
			"witnesses: [%s]\nca: %s\ncert: %s\nkey: %s\nreset: none\nstop_timeout: 10s\nleases:\n- name: shop\n  member: %s\n  script: {command: [/bin/sh, %s/role]}\n  %s\n",
			r.URLs(), r.Admin.CA, r.Admin.Cert, r.Admin.Key, m.Name(), m.dir, strings.ReplaceAll(more, "\n", "\n  ")))
		m.MustStart(t, lab.Command{Argv: []string{"witness-agent", "run", "--config", config}})
		r.waitRole(t, "primary/a")
	}
	r.waitReady(t, r.b)
}

func (r *rig) waitRole(t *testing.T, role string) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, role, func(ctx context.Context) error { return r.Get(ctx, "/v1/clusters/shop/role/"+role, nil) })
}

func (r *rig) waitReady(t *testing.T, m *member) {
	t.Helper()
	pairs.WaitReady(t, r.WitnessCluster, "shop", m.Name())
}

func (r *rig) switchTo(t *testing.T, m *member) {
	t.Helper()
	r.waitReady(t, m)
	r.Ctl(t, "switchover", "shop", "--to", m.Name(), "--by", "anna", "--reason", "a drill")
	r.waitRole(t, "primary/"+m.Name())
}

// example returns a file that the guide shows.
func example(t *testing.T, file string) string {
	return lab.ReadExample(t, "client-routing/"+file)
}

// hooksSection returns the hooks of the guide's agent.yaml.
func hooksSection(t *testing.T) string {
	_, lines, _ := strings.Cut(example(t, "agent.yaml"), "hooks:\n")
	return "hooks:\n" + lines
}

// agentCheck starts the command of the page.
func (r *rig) agentCheck(t *testing.T, h *lab.Host) *lab.Process {
	options := strings.NewReplacer("OPTIONS=", "", `"`, "", "/etc/quorate/ca.pem", r.Admin.CA).
		Replace(example(t, "haproxy-agent-check"))
	argv := append([]string{lab.Build(t, "cmd/witness-agent"), "agent-check"}, strings.Fields(options)...)
	return h.MustStart(t, lab.Command{Name: "agent-check", Argv: argv})
}

// haproxy runs one with some sections, which listen at another port than they say.
func (r *rig) haproxy(t *testing.T, h *lab.Host, port int, sections string) *lab.Process {
	bind := fmt.Sprint("bind :", port)
	sections = strings.NewReplacer("bind :5432", bind, "bind :3306", bind, "/etc/haproxy/ca.pem", r.Admin.CA,
		"10.0.1.21:3306", ipA+":5433", "10.0.2.21:3306", ipB+":5434").Replace(sections)
	config := lab.WriteFile(t, r.Lab.DataDir(), fmt.Sprint("haproxy", port), "global\n  maxconn 100\n  nbthread 1\ndefaults\n  mode tcp\n  timeout connect 3s\n  timeout client 1h\n  timeout server 1h\n"+sections)
	return h.MustStart(t, lab.Command{Name: fmt.Sprint("haproxy", port), Argv: []string{"haproxy", "-db", "-f", config}})
}

// keepalived runs one on each member.
func (r *rig) keepalived(t *testing.T, config func(m *member) string) {
	for _, m := range []*member{r.a, r.b} {
		m.MustStart(t, lab.Command{Argv: []string{"keepalived", "-nlP", "-f", lab.WriteFile(t, m.dir, "keepalived.conf", config(m))}})
	}
}

// plainVRRP is keepalived as it is mostly set up, for another address.
func plainVRRP(m *member, address string) string {
	priority := map[string]int{"a": 150, "b": 100}[m.Name()]
	return fmt.Sprintf("vrrp_instance plain {\n interface eth0\n virtual_router_id 9\n priority %d\n virtual_ipaddress {\n %s/24\n }\n}\n", priority, address)
}
