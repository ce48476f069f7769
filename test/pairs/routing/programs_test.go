//go:build integration

package routing

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// follower is a way from a client to the database.
type follower struct {
	name    string
	on      *lab.Host
	dsn     string
	follows string // which of its clients have to get to the new holder soon: "new", "new open" or none
}

// The users of the database. The sessions of "closed" are ended when a member is demoted, and "writer" can write at the primary only.
const (
	users   = `create user app; create user closed; create user writer; alter user writer set default_transaction_read_only = on`
	promote = `-c 'alter user writer reset all'`
	demote  = `-c 'alter user writer set default_transaction_read_only = on' -c "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'closed'"`
)

// postgres starts a server at 5433 on each member; b's is reached at 5434, too.
func (r *rig) postgres(t *testing.T) {
	bin, data := lab.PostgresBinDir(t), r.Lab.DataDir()+"/pg"
	r.Client.Run(t, "sh", "-ec", `install -d -o postgres $1; cd $1; runuser -u postgres -- $0/initdb -N -A trust -D .; echo host all all 0.0.0.0/0 trust >>pg_hba.conf`, bin, data)
	r.b.Run(t, "nft", "add table ip n; add chain ip n in { type nat hook prerouting priority -100; }; add rule ip n in tcp dport 5434 dnat to :5433")
	for _, m := range []*member{r.a, r.b} {
		m.Run(t, "cp", "-a", data, "/run")
		m.MustStart(t, lab.Command{Name: "postgres", User: "postgres", Argv: []string{
			bin + "/postgres", "-D", "/run/pg", "-p", "5433", "-k", "/run", "-h", "0.0.0.0", "-F", "-c", "cluster_name=" + m.Name(),
		}})
		lab.WaitValue(t, lab.DefaultTimeout, "PostgreSQL", func(ctx context.Context) (string, error) {
			return m.TryRun(ctx, bin+"/psql", "-h", "/run", "-p", "5433", "-U", "postgres", "-c", users)
		})
	}
}

// machine makes a host with an unbound of its own, at an address that is not the loopback's.
func (r *rig) machine(t *testing.T, name, ip, settings string) *lab.Host {
	h := r.Lab.AddRoutedHost(t, name, ip)
	h.Boot(t, "mount -t tmpfs run /run; mount -t tmpfs cache /var/cache; mkdir /run/nscd /var/cache/nscd\nmount --bind "+
		lab.WriteFile(t, r.Lab.DataDir(), name+".resolv", "nameserver "+ip+"\n")+" /etc/resolv.conf")
	h.MustStart(t, lab.Command{Argv: []string{"unbound", "-d", "-c", lab.WriteFile(t, r.Lab.DataDir(), name+".unbound", fmt.Sprintf(`
server: interface: %s username: "" chroot: "" pidfile: "" use-syslog: no access-control: 10.0.0.0/8 allow module-config: iterator
%s
stub-zone: name: %s stub-addr: 10.0.1.11 stub-addr: 10.0.2.11 stub-addr: 10.0.3.11
`, ip, settings, zone))}})
	return h
}

// resolves waits until a host finds the first holder.
func resolves(t *testing.T, h *lab.Host) {
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) { return h.TryRun(ctx, "getent", "ahosts", name) }, ipA)
}

// followers starts all that stand between clients and the members, and the agents.
func (r *rig) followers(t *testing.T) (all []follower) {
	// Beside the address of the page: one that is moved without a word to the neighbours, and two of keepalived.
	const silent, plain, tracked = "10.0.1.101", "10.0.1.102", "10.0.1.103"
	page, psql := hooks(t), lab.PostgresBinDir(t)+"/psql -h /run -p 5433 -U postgres "
	quiet, _, _ := strings.Cut(page.Promoted, "&&")
	r.start(t, fmt.Sprintf("hooks: {promoted: %q, demoted: %q}",
		strings.Join([]string{psql + promote, strings.ReplaceAll(quiet, vip, silent), page.Promoted}, "; "),
		strings.Join([]string{page.Demoted, strings.ReplaceAll(page.Demoted, vip, silent), psql + demote}, "; ")))
	r.keepalived(t, func(m *member) string {
		return strings.ReplaceAll(example(t, "keepalived.conf"), vip, tracked) + plainVRRP(m, plain)
	})

	app, cached, floor := r.machine(t, "app", "10.0.9.1", ""), r.machine(t, "cached", "10.0.9.2", ""), r.machine(t, "floor", "10.0.9.3", "cache-min-ttl: 300")
	for _, h := range []*lab.Host{app, cached, floor} {
		resolves(t, h)
	}
	cached.MustStart(t, lab.Command{Argv: []string{"nscd", "-F"}})
	r.agentCheck(t, app)
	port := 6000
	proxy := func(name, user, follows string) {
		all = append(all, follower{name, app, fmt.Sprintf("host=127.0.0.1 port=%d user=%s", port, user), follows})
	}
	haproxy := func(name, follows, sections string) {
		port++
		r.haproxy(t, app, port, sections)
		proxy("HAProxy, "+name, "app", follows)
	}
	bySRV := example(t, "haproxy-srv.cfg")
	resolvers, _, _ := strings.Cut(bySRV, "listen")
	byName := "listen shop\n  bind :5432\n  server s " + name + ":5433"
	haproxy("by name, as shipped", "", byName+"\n")
	haproxy("by name, with resolvers", "new", resolvers+byName+" resolvers witnesses check on-marked-down shutdown-sessions\n")
	proxy("HAProxy, by name, with resolvers, sessions closed", "closed", "new") // a session may be back before DNS has changed
	haproxy("by SRV", "new open", bySRV)
	// Each check is a handshake of TLS that has to end within inter, also on a busy machine.
	haproxy("by role checks, inter 3s", "new", strings.NewReplacer("inter 1s", "inter 3s", "demo", "shop", "pg1", "a", "pg2", "b", "10.0.1.21:5432", ipA+":5433", "10.0.2.21:5432", ipB+":5434").
		Replace(lab.DocCodeBlock(t, "reference/api-examples.md", "## HAProxy", "haproxy")))
	haproxy("by agent-check", "new open", example(t, "haproxy.cfg"))

	auth := lab.WriteFile(t, r.Lab.DataDir(), "users", `"app" ""`+"\n"+`"closed" ""`+"\n")
	pgbouncer := func(title, user, follows, settings string) {
		port++
		config := lab.WriteFile(t, r.Lab.DataDir(), fmt.Sprint("pgbouncer", port), fmt.Sprintf("[databases]\npostgres = host=%s port=5433\n[pgbouncer]\n"+
			"listen_addr = 127.0.0.1\nlisten_port = %d\nauth_type = trust\nauth_file = %s\nunix_socket_dir =\nlog_connections = 0\nlog_disconnections = 0\n%s", name, port, auth, settings))
		app.Run(t, "chmod", "a+r", auth, config)
		app.MustStart(t, lab.Command{Name: fmt.Sprint("pgbouncer", port), User: "postgres", Argv: []string{"pgbouncer", config}})
		proxy("PgBouncer, "+title, user, follows)
	}
	pgbouncer("as shipped", "app", "", "")
	pgbouncer("dns_max_ttl = 1", "app", "", "dns_max_ttl = 1\n")
	pgbouncer("as shipped, sessions closed", "closed", "", "")
	pgbouncer("as on the page", "app", "new open", lab.DocCodeBlock(t, "guides/client-routing.md", "## PgBouncer", "ini"))

	direct := func(title string, on *lab.Host, hosts, user, follows string) {
		all = append(all, follower{title, on, "host=" + hosts + " port=5433 user=" + user, follows})
	}
	direct("libpq", app, name, "app", "new")
	direct("libpq, sessions closed", app, name, "closed", "new")
	direct("libpq, both members", app, "a.shop."+zone+",b.shop."+zone+" target_session_attrs=read-write", "writer", "new")
	direct("libpq, nscd", cached, name, "app", "")
	direct("libpq, unbound with cache-min-ttl: 300", floor, name, "app", "")
	direct("keepalived, as shipped", app, plain, "app", "")
	direct("keepalived, as on the page", app, tracked, "app", "new open")
	direct("address by hooks, without arping", app, silent, "app", "")
	direct("address by hooks", app, vip, "app", "new open")
	return all
}
