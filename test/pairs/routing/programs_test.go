//go:build integration

package routing

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// route is one way for a client to reach the primary, such as a proxy, a DNS name or a virtual IP
// address.
type route struct {
	name       string
	clientHost *lab.Host
	dsn        string
	// mustFollow lists the kinds of client that must reach a new primary soon: "new" (connections),
	// "new open" (also open sessions) or "".
	mustFollow string
}

// These constants create the database users, and hold the psql arguments for the promotion and
// demotion hooks. The sessions of the user "closed" are ended when a member is demoted. The user
// "writer" can write only on the primary.
const (
	createUsersSQL = `create user app; create user closed; create user writer; alter user writer set ` +
		`default_transaction_read_only = on`
	promoteArgs = `-c 'alter user writer reset all'`
	demoteArgs  = `-c 'alter user writer set default_transaction_read_only = on' -c "select ` +
		`pg_terminate_backend(pid) from pg_stat_activity where usename = 'closed'"`
)

// startPostgres starts a PostgreSQL server on port 5433 of each member. The server of b is also
// reachable on port 5434.
func (r *fixture) startPostgres(t *testing.T) {
	bin, data := lab.PostgresBinDir(t), r.Lab.DataDir()+"/pg"
	r.Client.Run(t, "sh", "-ec", `install -d -o postgres $1; cd $1; runuser -u postgres -- $0/initdb -N -A trust -D `+
		`.; echo host all all 0.0.0.0/0 trust >>pg_hba.conf`, bin, data)
	r.b.Run(t, "nft", "add table ip n; add chain ip n in { type nat hook prerouting priority -100; }; add rule ip n "+
		"in tcp dport 5434 dnat to :5433")
	for _, m := range []*member{r.a, r.b} {
		m.Run(t, "cp", "-a", data, "/run")
		m.MustStart(t, lab.Command{Name: "postgres", User: "postgres", Argv: []string{
			bin + "/postgres", "-D", "/run/pg", "-p", "5433", "-k", "/run", "-h", "0.0.0.0", "-F", "-c",
			"cluster_name=" + m.Name(),
		}})
		lab.WaitValue(t, lab.DefaultTimeout, "PostgreSQL", func(ctx context.Context) (string, error) {
			return m.TryRun(ctx, bin+"/psql", "-h", "/run", "-p", "5433", "-U", "postgres", "-c", createUsersSQL)
		})
	}
}

// addResolverHost creates a host that resolves names through its own unbound, with additional
// settings. unbound listens on the host's IP address, not on loopback.
func (r *fixture) addResolverHost(t *testing.T, name, ip, settings string) *lab.Host {
	h := r.Lab.AddRoutedHost(t, name, ip)
	h.Boot(t,
		"mount -t tmpfs run /run; mount -t tmpfs cache /var/cache; mkdir /run/nscd /var/cache/nscd\nmount --bind "+
			lab.WriteFile(t, r.Lab.DataDir(), name+".resolv", "nameserver "+ip+"\n")+" /etc/resolv.conf")
	h.MustStart(t, lab.Command{
		Argv: []string{"unbound", "-d", "-c", lab.WriteFile(t, r.Lab.DataDir(), name+".unbound", fmt.Sprintf(`
server: interface: %s username: "" chroot: "" pidfile: "" use-syslog: no access-control: 10.0.0.0/8 allow module-config: iterator
%s
stub-zone: name: %s stub-addr: 10.0.1.11 stub-addr: 10.0.2.11 stub-addr: 10.0.3.11
`, ip, settings, zone))},
	})
	return h
}

// waitResolvesToA waits until a host resolves the primary's DNS name to member a, the first
// primary.
func waitResolvesToA(t *testing.T, h *lab.Host) {
	lab.WaitText(t, lab.DefaultTimeout,
		func(ctx context.Context) (string, error) { return h.TryRun(ctx, "getent", "ahosts", primaryName) }, ipA)
}

// startRoutes starts the agents and all software between the clients and the members, and returns
// the routes to test.
func (r *fixture) startRoutes(t *testing.T) (all []route) {
	// In addition to the agent's virtual IP address, keepalived moves two.
	const plain, tracked = "10.0.1.102", "10.0.1.103"
	psql := lab.PostgresBinDir(t) + "/psql -h /run -p 5433 -U postgres "
	r.startAgents(t, fmt.Sprintf("hooks: {promoted: %q, demoted: %q}", psql+promoteArgs, psql+demoteArgs))
	r.startKeepalived(t, func(m *member) string {
		return strings.ReplaceAll(readExample(t, "keepalived.conf"), vip, tracked) + plainVRRP(m, plain)
	})

	app, cached, minTTL := r.addResolverHost(t, "app", "10.0.9.1", ""), r.addResolverHost(t, "cached", "10.0.9.2", ""),
		r.addResolverHost(t, "floor", "10.0.9.3", "cache-min-ttl: 300")
	for _, h := range []*lab.Host{app, cached, minTTL} {
		waitResolvesToA(t, h)
	}
	cached.MustStart(t, lab.Command{Argv: []string{"nscd", "-F"}})
	r.startAgentCheck(t, app)
	port := 6000
	addProxyRoute := func(name, user, follows string) {
		all = append(all, route{name, app, fmt.Sprintf("host=127.0.0.1 port=%d user=%s", port, user), follows})
	}
	addHAProxy := func(name, follows, sections string) {
		port++
		r.startHAProxy(t, app, port, sections)
		addProxyRoute("HAProxy, "+name, "app", follows)
	}
	bySRV := readExample(t, "haproxy-srv.cfg")
	resolvers, _, _ := strings.Cut(bySRV, "listen")
	byName := "listen shop\n  bind :5432\n  server s " + primaryName + ":5433"
	addHAProxy("by name, as shipped", "", byName+"\n")
	addHAProxy("by name, with resolvers",
		"new", resolvers+byName+" resolvers witnesses check on-marked-down shutdown-sessions\n")
	// A session may reconnect before DNS has changed.
	addProxyRoute("HAProxy, by name, with resolvers, sessions closed", "closed", "new")
	addHAProxy("by SRV", "new open", bySRV)
	// Each check includes a TLS handshake, which must finish within the interval "inter" even on a
	// busy machine.
	addHAProxy("by role checks, inter 3s", "new", strings.NewReplacer("inter 1s", "inter 3s", "demo", "shop", "pg1",
		"a", "pg2", "b", "10.0.1.21:5432", ipA+":5433", "10.0.2.21:5432", ipB+":5434").
		Replace(lab.DocCodeBlock(t, "reference/api-examples.md", "## HAProxy", "haproxy")))
	addHAProxy("by agent-check", "new open", readExample(t, "haproxy.cfg"))

	auth := lab.WriteFile(t, r.Lab.DataDir(), "users", `"app" ""`+"\n"+`"closed" ""`+"\n")
	addPgBouncer := func(title, user, follows, settings string) {
		port++
		config := lab.WriteFile(t, r.Lab.DataDir(), fmt.Sprint("pgbouncer", port),
			fmt.Sprintf("[databases]\npostgres = host=%s port=5433\n[pgbouncer]\n"+
				"listen_addr = 127.0.0.1\nlisten_port = %d\nauth_type = trust\nauth_file = %s\nunix_socket_dir =\n"+
				"log_connections = 0\nlog_disconnections = 0\n%s",
				primaryName, port, auth, settings))
		app.Run(t, "chmod", "a+r", auth, config)
		app.MustStart(t, lab.Command{
			Name: fmt.Sprint("pgbouncer", port),
			User: "postgres",
			Argv: []string{"pgbouncer", config},
		})
		addProxyRoute("PgBouncer, "+title, user, follows)
	}
	addPgBouncer("as shipped", "app", "", "")
	addPgBouncer("dns_max_ttl = 1", "app", "", "dns_max_ttl = 1\n")
	addPgBouncer("as shipped, sessions closed", "closed", "", "")
	addPgBouncer("as on the page",
		"app", "new open", lab.DocCodeBlock(t, "guides/client-routing.md", "## PgBouncer", "ini"))

	addDirectRoute := func(title string, on *lab.Host, hosts, user, follows string) {
		all = append(all, route{title, on, "host=" + hosts + " port=5433 user=" + user, follows})
	}
	addDirectRoute("libpq", app, primaryName, "app", "new")
	addDirectRoute("libpq, sessions closed", app, primaryName, "closed", "new")
	addDirectRoute("libpq, both members",
		app, "a.shop."+zone+",b.shop."+zone+" target_session_attrs=read-write", "writer", "new")
	addDirectRoute("libpq, nscd", cached, primaryName, "app", "")
	addDirectRoute("libpq, unbound with cache-min-ttl: 300", minTTL, primaryName, "app", "")
	addDirectRoute("keepalived, as shipped", app, plain, "app", "")
	addDirectRoute("keepalived, as on the page", app, tracked, "app", "new open")
	addDirectRoute("virtual IP of the agent", app, vip, "app", "new open")
	return all
}
