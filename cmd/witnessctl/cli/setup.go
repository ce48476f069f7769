package cli

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

// The ports of a witness.
const (
	peerPort   = "7400"
	gossipPort = "7401"
	httpPort   = "8080"
	etcdPort   = "2379"
	dnsPort    = "53"
	qnetdPort  = "5403"
)

// newWitness is what `init` and `join` write for one witness.
type newWitness struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Dir     string `json:"dir"`

	site, cluster, data string
	peers               map[string]string // name → address of the first witnesses; nil = it joins
	service             bool              // systemd starts it
}

// The files that a set-up writes into the folder of a witness.
const (
	daemonFile     = "witnessd.yaml"
	identityFolder = "identity"
)

func (w *newWitness) identity() string { return filepath.Join(w.Dir, identityFolder) }

// free refuses to write over another witness.
func (w *newWitness) free() error {
	var faults []error
	for _, name := range []string{filepath.Join(w.Dir, daemonFile), filepath.Join(w.identity(), pki.NodeCertFile)} {
		raw, err := os.ReadFile(name)
		if err != nil || filepath.Base(name) == daemonFile && !bytes.Contains(append([]byte("\n"), raw...), []byte("\nnode:")) {
			continue // it is not there, or the example of a package
		}
		faults = append(faults, fmt.Errorf("%s is there already: this machine is a witness; name another folder with --dir, or move it away if that witness is no more", name))
	}
	return errors.Join(append(faults, w.local())...)
}

// makeFolders makes the folder of the witness and that of its identity, which
// belongs to whoever has the log: the service.
func (w *newWitness) makeFolders() error {
	if w.service {
		if err := installService(); err != nil {
			return err
		}
	}
	return errors.Join(os.MkdirAll(w.Dir, 0o755), pki.MakeFolder(w.identity(), w.data))
}

// writeIdentity writes what a witness is known by. The certificate comes last: with it the folder is taken.
func (w *newWitness) writeIdentity(ca *x509.Certificate, own keyPair, gossip string) error {
	if gossip != "" {
		if err := pki.Replace(filepath.Join(w.identity(), pki.GossipKeyFile), []byte(gossip+"\n"), 0o600); err != nil {
			return err
		}
	}
	return pki.WriteIdentity(pki.NodeFiles(w.identity()), ca, own.cert, own.key)
}

// url is where its API will be.
func (w *newWitness) url() string { return "https://" + net.JoinHostPort(w.Address, httpPort) }

// writeConfig writes the configuration of witnessd.
func (w *newWitness) writeConfig() error {
	var b strings.Builder
	say := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	say("# Written by witnessctl; docs/install.md tells what else there is.")
	say("node: %s                          # its name for life", w.Name)
	say("cluster: %s", w.cluster)
	if w.site != "" {
		say("site: %s", w.site)
	}
	say("data: %s", w.data)
	if w.peers == nil {
		say("join: true")
	} else {
		var list []string
		for _, name := range slices.Sorted(maps.Keys(w.peers)) {
			list = append(list, fmt.Sprintf("%s: %q", name, net.JoinHostPort(w.peers[name], peerPort)))
		}
		say("peers: {%s}", strings.Join(list, ", "))
	}
	at, gossip := func(port string) string { return net.JoinHostPort(w.Address, port) }, ""
	if net.ParseIP(w.Address) == nil { // a name may be that of a router in front
		at = func(port string) string { return "0.0.0.0:" + port }
	} else if _, err := os.Stat(filepath.Join(w.identity(), pki.GossipKeyFile)); err == nil {
		gossip = fmt.Sprintf(", gossip: %q", at(gossipPort))
	}
	advertise := func(port string) string { return fmt.Sprintf("%q", "https://"+net.JoinHostPort(w.Address, port)) }
	say("peer: {listen: %q, advertise: %q%s}", at(peerPort), net.JoinHostPort(w.Address, peerPort), gossip)
	say("http: {listen: %q, advertise: %s}", at(httpPort), advertise(httpPort))
	say("etcd: {listen: %q, advertise: %s}", at(etcdPort), advertise(etcdPort))
	say("dns: {listen: %q}", at(dnsPort))
	say("qnetd: {listen: %q}", at(qnetdPort))
	return pki.Replace(filepath.Join(w.Dir, daemonFile), []byte(b.String()), 0o644)
}

// First is the first witness of a cluster that has its identity from elsewhere: from a backup.
type First struct{ Name, Address, Site, Cluster, Dir, Data string }

// WriteConfig writes the configuration that `init` would, and returns the name of its file.
func (f *First) WriteConfig() (string, error) {
	if err := errors.Join(pki.CheckName("witness name", f.Name), pki.CheckName("cluster", f.Cluster), os.MkdirAll(f.Dir, 0o755)); err != nil {
		return "", err
	}
	w := &newWitness{Name: f.Name, Address: f.Address, Dir: f.Dir, site: f.Site, cluster: f.Cluster, data: f.Data, peers: map[string]string{f.Name: f.Address}}
	return filepath.Join(f.Dir, daemonFile), w.writeConfig()
}

const serviceName = "witnessd.service"

// setup is what `init` and `join` are both told.
type setup struct {
	newWitness
	noStart bool
	wait    time.Duration
}

func (s *setup) flags(a *app, c *cobra.Command) {
	// Of a machine that is set up anew the client's files may be gone, and nobody is asked with them.
	c.PersistentPreRunE = func(*cobra.Command, []string) error { return a.check() }
	f := c.Flags()
	f.StringVar(&s.Name, "name", "", "name of the witness for its whole life, such as w1; one that no witness ever had")
	f.StringVar(&s.Address, "address", "", "IP address, or host name, at which the others and the clients reach it")
	f.StringVar(&s.site, "site", "", "where it stands")
	f.StringVar(&s.Dir, "dir", "/etc/quorate", "folder of its configuration")
	f.StringVar(&s.data, "data", "/var/lib/quorate", "folder of its log, on its machine")
	f.BoolVar(&s.noStart, "no-start", false, "only write the files, and leave it to you to start witnessd")
	f.DurationVar(&s.wait, "wait", 2*time.Minute, "how long to wait until the witness takes part, once systemd has started it")
}

// starts says whether systemd starts the witness.
func (s *setup) starts() bool { return !s.noStart && runsService(s.Dir) }

// begin starts a witness and waits until check finds it at work. It asks as the
// client whose configuration is in a file.
func (a *app) begin(ctx context.Context, w *newWitness, limit time.Duration, client *clientConfig, what string, check func(context.Context) error) error {
	if err := a.become(client); err != nil {
		return err
	}
	a.say("starts %s by systemd", serviceName)
	if err := startService(ctx); err != nil {
		return err
	}
	a.say("%s runs; waits until it %s", w.Name, what)
	began := time.Now()
	told := began
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if now := time.Now(); now.Sub(began) > limit {
			return fmt.Errorf("%s runs, but after %s it is not so far: %w\nIt goes on trying; `witnessctl doctor` says what is wrong", w.Name, limit, err)
		} else if now.Sub(told) > 10*time.Second {
			told = now
			a.say("  %s: %v", now.Sub(began).Round(time.Second), err)
		}
		if !retry.Sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// become makes this program the client of a configuration that it has just written.
func (a *app) become(c *clientConfig) error {
	a.client, a.servers = c, slices.Clone(c.Servers)
	a.identity = identityFlags{ca: c.CA, cert: c.Cert, key: c.Key}
	a.who = &api.Attribution{} // the certificate says it
	var err error
	a.tls, err = a.identity.load()
	return err
}

// invitations waits until the first witness leads and has the authority, and then
// lets two more in.
func (a *app) invitations(out *[]string) func(context.Context) error {
	return func(ctx context.Context) error {
		for len(*out) < 2 {
			var got api.InviteAnswer
			if err := a.send(ctx, post("/v1/invites", api.InviteOrder{By: defaultBy()}), &got); err != nil {
				return err
			}
			*out = append(*out, got.Token)
		}
		return nil
	}
}

// votes finds out whether a witness has a vote.
func (a *app) votes(name string, body *adminapi.MembersBody) func(context.Context) error {
	return func(ctx context.Context) error {
		*body = adminapi.MembersBody{}
		if err := a.get(ctx, "/v1/members", nil, body); err != nil {
			return err
		}
		i := slices.IndexFunc(body.Members, func(m adminapi.NodeMember) bool { return m.Name == name })
		switch {
		case i < 0:
			return errors.New("the others have not taken it in yet: they must reach its TCP port " + peerPort)
		case !body.Members[i].Voter:
			if down := slices.IndexFunc(body.Members, func(m adminapi.NodeMember) bool { return m.Voter && !m.Able() }); down >= 0 {
				return fmt.Errorf("it has no vote yet: it gets one when %s is back, or after `witnessctl member remove %[1]s`", body.Members[down].Name)
			}
			return errors.New("it has no vote yet: it copies the log")
		}
		return nil
	}
}

// leaveClient lets witnessctl work on the machine of a new witness, as the witness
// itself, which may read and change nothing. It returns "" if there is a
// configuration already, or no home for one.
func (w *newWitness) leaveClient(servers []string) (*clientConfig, string, error) {
	files := pki.NodeFiles(w.identity())
	c := &clientConfig{CA: files.CA, Cert: files.Cert, Key: files.Key, Servers: append(slices.Clone(servers), w.url())}
	dir := clientFolder()
	path := filepath.Join(dir, clientFile)
	if _, err := os.Stat(path); dir == "" || err == nil {
		return c, "", nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return c, "", err
	}
	return c, path, c.save(path)
}

// local refuses an address at which the witness could not listen.
func (w *newWitness) local() error {
	ip := net.ParseIP(w.Address)
	if ip == nil || !w.service {
		return nil
	}
	list, err := net.InterfaceAddrs()
	if err != nil {
		return err
	}
	var here []string
	for _, a := range list {
		n, is := a.(*net.IPNet)
		switch {
		case is && n.IP.Equal(ip):
			return nil
		case is && n.IP.IsGlobalUnicast():
			here = append(here, n.IP.String())
		}
	}
	return fmt.Errorf("--address %s: this machine does not have it; it has %s", w.Address, strings.Join(here, ", "))
}

// nextName counts the name of a witness up: w1, w2, w3.
func nextName(first string, by int) string {
	stem := strings.TrimRight(first, "0123456789")
	n, err := strconv.Atoi(first[len(stem):])
	if err != nil {
		return "NAME"
	}
	return stem + strconv.Itoa(n+by)
}

// printInvitations prints the two commands that are left.
func printInvitations(out io.Writer, first string, tokens []string) {
	fmt.Fprintf(out, "\nRun one of these on each of two more machines within an hour, with its own address and site:\n\n")
	for i, token := range tokens {
		fmt.Fprintf(out, "  witnessctl join %s --name %s --address ADDRESS --site SITE\n", token, nextName(first, i+1))
	}
	fmt.Fprintf(out, "\nEach lets one witness in, once. Whoever has a line can become a witness: hand it over like a password.\n")
}
