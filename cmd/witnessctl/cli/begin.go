package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"quorate/witness"
	"quorate/witness/httpapi"
	"quorate/witness/member/pki"
)

const serviceName = "witnessd.service"

// startFlags say whether `init` and `join` start the witness that they set up.
type startFlags struct {
	no   bool
	wait time.Duration
}

func (s *startFlags) flags(f *pflag.FlagSet) {
	f.BoolVar(&s.no, "no-start", false, "only write the files, and leave it to you to start witnessd")
	f.DurationVar(&s.wait, "wait", 2*time.Minute, "how long to wait until the witness takes part, once systemd has started it")
}

// here says whether systemd starts a witness with its configuration in a folder.
func (s *startFlags) here(dir string) bool { return !s.no && runsService(dir) }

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
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// say tells of progress where it does not get into the output.
func (a *app) say(format string, args ...any) { fmt.Fprintf(a.err, format+"\n", args...) }

// anew takes the place of finding out who the client is: of a machine that is set up
// anew its files may be gone, and nobody is asked with them.
func (a *app) anew(*cobra.Command, []string) error { return a.check() }

// become makes this program the client of a configuration that it has just written.
func (a *app) become(c *clientConfig) error {
	a.client, a.servers = c, slices.Clone(c.Servers)
	a.identity = identityFlags{ca: c.CA, cert: c.Cert, key: c.Key}
	a.who = &witness.Attribution{} // the certificate says it
	var err error
	a.tls, err = a.identity.load()
	return err
}

// invitations waits until the first witness leads and has the authority, and then
// lets two more in.
func (a *app) invitations(out *[]string) func(context.Context) error {
	return func(ctx context.Context) error {
		for len(*out) < 2 {
			var got httpapi.InviteAnswer
			if err := a.post(ctx, "/v1/invites", httpapi.InviteOrder{By: defaultBy()}, false, &got); err != nil {
				return err
			}
			*out = append(*out, got.Token)
		}
		return nil
	}
}

// votes finds out whether a witness has a vote.
func (a *app) votes(name string, body *httpapi.MembersBody) func(context.Context) error {
	return func(ctx context.Context) error {
		*body = httpapi.MembersBody{}
		if err := a.get(ctx, "/v1/members", nil, body); err != nil {
			return err
		}
		i := slices.IndexFunc(body.Members, func(m httpapi.NodeMember) bool { return m.Name == name })
		switch {
		case i < 0:
			return errors.New("the others have not taken it in yet: they must reach its TCP port " + peerPort)
		case !body.Members[i].Voter:
			if down := slices.IndexFunc(body.Members, func(m httpapi.NodeMember) bool { return m.Voter && !m.Able() }); down >= 0 {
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
