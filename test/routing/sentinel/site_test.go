//go:build integration

package sentinel

import (
	"cmp"
	"context"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	sentinelPort = 26379
	waitTimeout  = lab.DefaultTimeout
)

// security selects how the clients connect.
type security string

const (
	anonymousPlaintext security = "anonymous" // This is the example of the guide.
	passwordWithTLS    security = "password"  // The Sentinel ports have `sentinel.tls`.
	tokenWithTLS       security = "token"     // The Sentinel ports use the certificates of the witnesses.
)

// server is a Redis server with its host.
type server struct {
	name, dir string
	host      *lab.Host
	bmc       *lab.BMC
}

// site has three witnesses with a Redis pair, and real Sentinels with a second pair. Both have the
// same master name and credentials.
type site struct {
	t         *testing.T
	lab       *lab.Lab
	witnesses *lab.WitnessCluster
	// In each pair, the primary comes first.
	pair, realPair [2]*server
	realSentinels  []string
	realSocket     string
	serverCA       *pki.CA // serverCA signs the certificates of the servers and the real Sentinels.
	settings       clientSettings
}

// productName returns the prefix of the installed programs.
func productName() string {
	if _, err := exec.LookPath("redis-server"); err != nil {
		return "valkey"
	}
	return "redis"
}

func newSite(t *testing.T, mode security) *site {
	s := &site{t: t, lab: lab.Open(t)}
	s.startWitnesses(mode)
	s.startPair()
	s.startRealSentinel()
	s.awaitReplica()
	return s
}

func (s *site) startWitnesses(mode security) {
	t := s.t
	_, example, _ := strings.Cut(lab.ReadExample(t, "client-routing/witnessd-sentinel.yaml"), "\nplaintext_ports")
	config := map[security]string{
		anonymousPlaintext: "plaintext_ports" + strings.ReplaceAll(example, "10.0.1.11", "$IP"),
		passwordWithTLS: `sentinel: {listen: "$IP:26379", user: app, password_file: password, ` +
			"tls: {cert: sentinel.pem, key: sentinel.key}}\n",
		tokenWithTLS: `sentinel: {listen: ":26379"}` + "\n",
	}[mode]
	s.witnesses = s.lab.InitWitnesses(t, lab.WitnessOptions{Config: config, Prepare: func(n *lab.Node) {
		identity := pki.NodeFiles(filepath.Join(n.Dir, "identity"))
		for name, text := range map[string]string{
			"password":     "secret\n",
			"sentinel.pem": lab.ReadFile(t, identity.Cert),
			"sentinel.key": lab.ReadFile(t, identity.Key),
		} {
			must.NoError(t, os.WriteFile(filepath.Join(n.Dir, name), []byte(text), 0o600))
		}
	}})
	if mode != anonymousPlaintext {
		s.serverCA = must.Get(pki.NewCA("servers", time.Hour, time.Now()))(t)
		trusted := lab.ReadFile(t, s.witnesses.Admin.CA) +
			string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.serverCA.Cert.Raw}))
		s.settings = clientSettings{User: "app", Password: "secret", CA: trusted}
	}
	if mode == tokenWithTLS {
		s.settings.User = ""
		s.settings.Password = s.witnesses.AddPrincipal(t, "app", "viewer").Token
	}
}

// addServer creates a host, and writes the configuration of its server. The clients use TLS for the
// servers whenever they do for the Sentinels, because go-redis has one setting for both.
func (s *site) addServer(name, hostName, ip string) *server {
	r := &server{name: name, dir: filepath.Join(s.lab.DataDir(), hostName)}
	r.host = s.lab.AddRoutedHost(s.t, hostName, ip)
	config := fmt.Sprintf("bind %s\nprotected-mode no\ndir %s\nunixsocket %[2]s/socket\npidfile %[2]s/pid\n"+
		"logfile %[2]s/log\ndaemonize yes\nappendonly yes\nmin-replicas-max-lag 2\nrepl-diskless-sync-delay 0\n",
		ip, r.dir)
	lab.WriteFile(s.t, r.dir, "redis.conf", config+s.configureTLS(r.dir, ip, 6379))
	return r
}

// configureTLS returns the lines that open the port of a server or of a Sentinel.
func (s *site) configureTLS(dir, ip string, port int) string {
	if s.settings.CA == "" {
		return fmt.Sprintln("port", port)
	}
	t := s.t
	ca := s.serverCA
	key, files := must.Get(pki.NewKey())(t), pki.NodeFiles(dir)
	cert := must.Get(ca.SignWitness("redis", []string{ip}, key.Public(), time.Hour, time.Now()))(t)
	must.NoError(t, os.MkdirAll(dir, 0o755))
	must.NoError(t, pki.WriteIdentity(files, ca.Cert, cert, key))
	return fmt.Sprintf("port 0\ntls-port %d\ntls-cert-file %s\ntls-key-file %s\ntls-ca-cert-file %s\n"+
		"tls-auth-clients no\ntls-replication yes\n", port, files.Cert, files.Key, files.CA)
}

// startPair starts the pair that witness-agent manages.
func (s *site) startPair() {
	t := s.t
	hosts, devices := "hosts:\n", "devices:\n"
	for i, name := range []string{"a", "b"} {
		r := s.addServer(name, fmt.Sprint("db", i+1), fmt.Sprintf("10.0.%d.21", i+1))
		r.bmc = s.lab.AddRoutedHost(t, fmt.Sprint("bmc", i+1), fmt.Sprintf("10.0.%d.121", i+1)).
			ServeBMC(t, r.host, "-user", lab.BMCUser, "-password", lab.BMCPassword)
		devices += r.bmc.DeviceYAML("bmc-"+name) + "\n"
		hosts += fmt.Sprintf("- {name: %s, site: %s, addresses: [%s], fence: [{level: 1, device: bmc-%s}]}\n",
			r.host.Name(), []string{"north", "south"}[i], r.host.IP(), name)
		s.pair[i] = r
	}
	// The hosts and devices of the test environment replace those of the example.
	_, clusters, _ := strings.Cut(lab.ReadExample(t, "client-routing/quorate-sentinel.yaml"), "\nclusters:\n")
	s.witnesses.Apply(t, "sites: [{name: north}, {name: south}, {name: west}]\n"+hosts+devices+
		"clusters:\n"+clusters+"  ttl: 6s\n  fence_window: 1s\n  power_on: manual\n")
	admin := s.witnesses.Admin
	for _, r := range s.pair {
		lab.WriteFile(t, r.dir, "agent.yaml", fmt.Sprintf(`witnesses: [%s]
ca: %s
cert: %s
key: %s
state_dir: %[5]s/agent
reset: none
leases:
- name: cache
  member: %[6]s
  redis: {socket: %[5]s/socket, start: [%[7]s-server, %[5]s/redis.conf, --replicaof, 127.0.0.1, "0"]}
`, s.witnesses.URLs(), admin.CA, admin.Cert, admin.Key, r.dir, r.name, productName()))
		s.startAgent(r)
	}
}

func (s *site) startAgent(r *server) {
	r.host.MustStart(s.t, lab.Command{
		Argv: []string{lab.Build(s.t, "cmd/witness-agent"), "run", "--config", filepath.Join(r.dir, "agent.yaml")},
	})
}

// awaitReplica waits until the pair has a primary and a replica that could take over, and puts the
// primary first.
func (s *site) awaitReplica() {
	lab.Wait(s.t, waitTimeout, "a primary and a replica", func(ctx context.Context) error {
		var body struct {
			Cluster struct {
				Primary string
				Members []struct {
					Name, Role       string
					Ready            bool
					IneligibleReason string `json:"ineligible_reason"`
				}
			}
		}
		if err := s.witnesses.Get(ctx, "/v1/clusters/cache?consistent=true", &body); err != nil {
			return err
		}
		if body.Cluster.Primary == s.pair[1].name {
			s.pair[0], s.pair[1] = s.pair[1], s.pair[0]
		}
		ready := 0
		for _, m := range body.Cluster.Members {
			isReplica := m.Role == "replica" && m.IneligibleReason == ""
			if m.Ready && (isReplica || m.Role == "primary") {
				ready++
			}
		}
		return lab.ErrorUnless(ready == 2 && body.Cluster.Primary != "", body)
	})
}

// startRealSentinel starts the second pair and two Sentinels.
func (s *site) startRealSentinel() {
	t := s.t
	s.realPair = [2]*server{s.addServer("r1", "r1", "10.0.4.21"), s.addServer("r2", "r2", "10.0.4.22")}
	primary, replica := s.realPair[0], s.realPair[1]
	primary.host.Run(t, productName()+"-server", primary.dir+"/redis.conf")
	replica.host.Run(t, productName()+"-server", replica.dir+"/redis.conf", "--replicaof", primary.host.IP(), "6379")
	s.awaitReply(replica.dir+"/socket", "master_link_status:up", "INFO", "replication")
	for _, r := range s.realPair {
		dir := filepath.Join(r.dir, "sentinel")
		config := s.configureTLS(dir, r.host.IP(), sentinelPort) + fmt.Sprintf(
			"protected-mode no\nunixsocket %s/socket\nsentinel monitor mymaster %s 6379 2\n", dir, primary.host.IP())
		if user := cmp.Or(s.settings.User, "default"); s.settings.Password != "" {
			config += fmt.Sprintf("user %s on >%s allchannels +@all\n"+
				"sentinel sentinel-user %[1]s\nsentinel sentinel-pass %[2]s\n", user, s.settings.Password)
		}
		r.host.MustStart(t, lab.Command{
			Argv: []string{productName() + "-sentinel", lab.WriteFile(t, dir, "sentinel.conf", config)},
		})
		s.realSentinels = append(s.realSentinels, fmt.Sprint(r.host.IP(), ":", sentinelPort))
	}
	s.realSocket = filepath.Join(primary.dir, "sentinel", "socket")
	s.awaitReply(s.realSocket, "master-link-status ok", "SENTINEL", "REPLICAS", "mymaster")
}

// awaitReply repeats a command on the Unix socket of a server or a real Sentinel until the reply
// contains want.
func (s *site) awaitReply(socket, want, command string, args ...any) {
	s.t.Helper()
	lab.WaitText(s.t, waitTimeout, func(ctx context.Context) (string, error) {
		var options []redis.DialOption
		if socket == s.realSocket {
			options = append(options, redis.DialUsername(s.settings.User), redis.DialPassword(s.settings.Password))
		}
		conn, err := redis.DialContext(ctx, "unix", socket, options...)
		if err != nil {
			return "", err
		}
		defer conn.Close()
		reply, err := redis.DoContext(conn, ctx, command, args...)
		return fmt.Sprintf("%s", reply), err
	}, want)
}

// powerOnReplica boots the fenced host of the former primary.
func (s *site) powerOnReplica() {
	r := s.pair[1]
	s.witnesses.WaitCtlOutput(s.t, waitTimeout, "", "fence", "on", r.host.Name(), "--reason", "repaired")
	s.lab.Heal(s.t, r.host)
	s.startAgent(r)
}
