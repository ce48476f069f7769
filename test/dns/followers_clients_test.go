//go:build integration

package dns

import (
	"context"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// These programs reach the database by its DNS name through a client library. For each connection
// to their port 7, they reply with the address of the server that the library reaches.
const (
	followPy = `import os, socket, sys, psycopg, psycopg_pool
dsn = f"host={sys.argv[2]} user=postgres connect_timeout=2 tcp_user_timeout=2000 sslmode=disable gssencmode=disable"
pool = psycopg_pool.ConnectionPool(dsn, min_size=1, timeout=2) if os.getenv("POOL") else None
server = socket.create_server((sys.argv[1], 7))
while True:
    with server.accept()[0] as asker:
        try:
            with pool.connection() if pool else psycopg.connect(dsn) as db:
                asker.send(db.execute("select convert_to(host(inet_server_addr()), 'UTF8')").fetchone()[0])
        except Exception as e:
            print(e, flush=True)
`
	followJava = `import java.net.*;
class Follow { public static void main(String[] args) throws Exception {
  var server = new ServerSocket(7, 9, InetAddress.getByName(args[0]));
  while (true) try (var asker = server.accept()) {
    asker.getOutputStream().write(InetAddress.getByName(args[1]).getHostAddress().getBytes());
  } catch (java.io.IOException e) { System.out.println(e); }
}}`
)

// queryClientProgram returns the database address that followPy or followJava at ip reports, or ""
// if it reports none.
func queryClientProgram(ip string) string {
	conn, err := net.DialTimeout("tcp", ip+":7", time.Second)
	if err != nil {
		return ""
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(followTimeout))
	server, _ := io.ReadAll(conn)
	return string(server)
}

// resolveFollowedName queries a DNS server for followedName as an application would. It returns the
// first IPv4 address, or "" if there is none.
func resolveFollowedName(server string) string {
	client := &dns.Client{Timeout: 2 * time.Second}
	reply, _, err := client.Exchange(new(dns.Msg).SetQuestion(followedName, dns.TypeA), server)
	if err != nil {
		return ""
	}
	for _, rr := range reply.Answer {
		if a, ok := rr.(*dns.A); ok {
			return a.A.String()
		}
	}
	return ""
}

// queryDatabaseAddress connects to PostgreSQL at ip, which may be a proxy, and returns the address
// of the server that responds. It returns "" on any error.
func queryDatabaseAddress(ip string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx,
		"host="+ip+" port=5432 user=postgres dbname=postgres sslmode=disable default_query_exec_mode=simple_protocol")
	if err != nil {
		return ""
	}
	defer conn.Close(context.Background())
	var addr string
	if conn.QueryRow(ctx, "select host(inet_server_addr())").Scan(&addr) != nil {
		return ""
	}
	return addr
}

// startPostgres starts a real PostgreSQL server at an address, and waits until it accepts queries.
func startPostgres(t *testing.T, ip string) {
	bin := lab.PostgresBinDir(t)
	dir, err := os.MkdirTemp("", "followers") // Other users cannot access t.TempDir.
	must.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	runCommand(t, "chown postgres "+dir)
	startProgram(t, "setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "sh", "-ec",
		`cd $1; $0/initdb -N -A trust -D data
echo host all all 0.0.0.0/0 trust >data/pg_hba.conf
exec $0/postgres -D data -c listen_addresses=$2 -c unix_socket_directories= -c fsync=off`, bin, dir, ip)
	if !pollUntil(followTimeout, func() bool { return queryDatabaseAddress(ip) == ip }) {
		t.Fatalf("the database at %s does not start", ip)
	}
}
