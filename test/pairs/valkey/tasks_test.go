//go:build integration

package valkey

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// administeredService adds the routine administration of a campaign to a service. The agents and
// the replicas log in as an ACL user, so that there is a password to change.
type administeredService struct{ *service }

func newAdministeredService(settings string, synchronous bool) administeredService {
	const account = "\nuser quorate on >SECRET ~* &* +@all\nmasteruser quorate\nmasterauth SECRET"
	return administeredService{&service{settings: settings + account, synchronous: synchronous}}
}

// SetUp adds the ACL user and its password file to the agent's driver configuration.
func (s administeredService) SetUp(t testing.TB, m *pairs.Member) string {
	login := "{user: quorate, password_file: " + lab.WriteFile(t, m.Dir, "secret", "SECRET\n") + ", "
	return strings.Replace(s.service.SetUp(t, m), "{", login, 1)
}

// PID returns the process ID of the member's server. It queries the server if there is no PID file,
// which happens after a start on a full disk.
func (s administeredService) PID(m *pairs.Member) int {
	if pid := s.service.PID(m); pid != 0 {
		return pid
	}
	ctx, cancel := context.WithTimeout(context.Background(), lab.DefaultTimeout/4)
	defer cancel()
	info, _ := redis.String(sendCommand(ctx, m.Dir, "INFO", "server")) // A stopped server has the PID 0.
	return parseIntOrZero(infoField(info, "process_id"))
}

// Tasks returns the routine administration tasks that a campaign runs.
func (administeredService) Tasks() []pairs.Task {
	return []pairs.Task{
		{
			Name: "bgsave",
			Run:  backgroundJobTask("BGSAVE SCHEDULE", "rdb_bgsave_in_progress:0", "rdb_last_bgsave_status:ok"),
		},
		{
			Name: "rewrite-aof",
			Run:  backgroundJobTask("BGREWRITEAOF", "aof_rewrite_in_progress:0", "aof_last_bgrewrite_status:ok"),
		},
		{Name: "backup", Run: fetchBackup},
		{Name: "import", Run: importKeys},
		{Name: "grants", Run: changeGrants},
		{Name: "password", Run: changePassword},
		{Name: "settings", Run: changeSettings},
		{Name: "slow-script", Run: runSlowScript},
		{Name: "kill-clients", Run: killClients},
	}
}

func (administeredService) Shutdown(t testing.TB, m *pairs.Member) { runCLI(t, m, "SHUTDOWN") }

func (administeredService) StartCommand(m *pairs.Member) []string {
	return append([]string{"sh", m.Dir + "/start", productName() + "-server", m.Dir + "/server.conf"}, parkedArgs...)
}

// Exclude excludes the replica from failover, and returns a function that undoes this.
func (administeredService) Exclude(t testing.TB, replica *pairs.Member) (undo func()) {
	runCLI(t, replica, "CONFIG", "SET", "replica-priority", "0")
	return func() { runCLI(t, replica, "CONFIG", "SET", "replica-priority", "100") }
}

// runCLI runs redis-cli or valkey-cli on a member's host. An error reply fails the test.
func runCLI(t testing.TB, m *pairs.Member, args ...string) string {
	t.Helper()
	return m.Host.Run(t, append([]string{productName() + "-cli", "-e", "-s", m.Dir + "/s"}, args...)...)
}

// backgroundJobTask returns a task that starts a background job on either server, and waits until
// INFO contains all the texts in finished.
func backgroundJobTask(command string, finished ...string) func(testing.TB, *pairs.Pair, *pairs.Member, *rand.Rand) {
	return func(t testing.TB, _ *pairs.Pair, primary *pairs.Member, random *rand.Rand) {
		m := primary.PickSelfOrPeer(random)
		await := func(texts ...string) {
			lab.WaitText(t, lab.DefaultTimeout,
				func(context.Context) (string, error) { return runCLI(t, m, "INFO"), nil }, texts...)
		}
		await("rdb_bgsave_in_progress:0", "aof_rewrite_in_progress:0")
		runCLI(t, m, strings.Fields(command)...)
		await(finished...)
	}
}

// fetchBackup fetches a snapshot from the other host. The server counts that client as a replica.
func fetchBackup(t testing.TB, p *pairs.Pair, primary *pairs.Member, random *rand.Rand) {
	m, file := primary.PickSelfOrPeer(random), p.Lab.DataDir()+"/backup.rdb"
	m.Peer.Host.Run(t, productName()+"-cli", "-h", m.Host.IP(), "--rdb", file)
	m.Peer.Host.Run(t, productName()+"-check-rdb", file)
}

// importKeys replaces the contents of database 1 with 20,000 keys.
func importKeys(t testing.TB, _ *pairs.Pair, primary *pairs.Member, random *rand.Rand) {
	var commands strings.Builder
	commands.WriteString("SELECT 1\r\nFLUSHDB\r\n")
	for i := range 20_000 {
		fmt.Fprintf(&commands, "SET order:%d %d\r\n", i, random.Int())
	}
	pipe := lab.Command{
		Argv:  []string{productName() + "-cli", "-s", primary.Dir + "/s", "--pipe"},
		Stdin: commands.String(),
	}
	must.NoError(t, lab.CheckContains(must.Get(primary.Host.Exec(t.Context(), pipe))(t), "errors: 0, replies: 20002"))
}

// changeGrants gives the ACL user dba a random set of permissions on both servers.
func changeGrants(t testing.TB, p *pairs.Pair, _ *pairs.Member, random *rand.Rand) {
	commands := []string{"+@all", "+@read", "+@write"}[random.IntN(3)]
	for _, m := range p.Members {
		runCLI(t, m, "ACL", "SETUSER", "dba", "reset", "on", ">secret", "~*", commands)
		runCLI(t, m, "CONFIG", "REWRITE")
	}
}

// changePassword rotates the password of the ACL user, following the steps in
// docs/guides/database-pairs.md.
func changePassword(t testing.TB, p *pairs.Pair, _ *pairs.Member, random *rand.Rand) {
	old, next := strings.TrimSpace(lab.ReadFile(t, p.Members[0].Dir, "secret")), fmt.Sprint("p", random.Int())
	for _, m := range p.Members {
		runCLI(t, m, "ACL", "SETUSER", "quorate", ">"+next)
	}
	for _, m := range p.Members {
		runCLI(t, m, "CONFIG", "SET", "masterauth", next)
		lab.WriteFile(t, m.Dir, "secret", next+"\n")
	}
	for _, m := range p.Members {
		runCLI(t, m, "ACL", "SETUSER", "quorate", "<"+old)
		runCLI(t, m, "CONFIG", "REWRITE")
	}
}

// changeSettings sets several server settings to random values on either server.
func changeSettings(t testing.TB, _ *pairs.Pair, primary *pairs.Member, random *rand.Rand) {
	settings := strings.Fields(fmt.Sprintf(
		"CONFIG SET maxclients %d timeout %d maxmemory %dmb repl-backlog-size %dmb hz %d",
		100+random.IntN(900), 60*random.IntN(3), 100+random.IntN(100), 1+random.IntN(4), 10+random.IntN(10),
	))
	m := primary.PickSelfOrPeer(random)
	t.Log("on", m.Name, settings)
	runCLI(t, m, settings...)
	runCLI(t, m, "CONFIG", "REWRITE")
}

// runSlowScript blocks either server for 3 s, during which it responds to neither clients nor the
// agent.
func runSlowScript(t testing.TB, _ *pairs.Pair, primary *pairs.Member, random *rand.Rand) {
	const script = `local function now() local t = redis.call('TIME') return t[1] + t[2] / 1e6 end
		local start = now() while now() - start < 3 do end`
	runCLI(t, primary.PickSelfOrPeer(random), "EVAL_RO", script, "0")
}

// killClients closes all client connections of the primary, including those of the agents and of
// the replica.
func killClients(t testing.TB, _ *pairs.Pair, primary *pairs.Member, _ *rand.Rand) {
	runCLI(t, primary, "CLIENT", "KILL", "TYPE", "normal")
	runCLI(t, primary, "CLIENT", "KILL", "TYPE", "replica")
}
