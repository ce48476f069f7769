package routerlab

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// Software is a routing suite. Its example file has the same name, followed by ".conf".
type Software string

// These are the routing suites that the guide covers.
const (
	FRR  Software = "frr"
	BIRD Software = "bird"
)

// Options configures a router.
type Options struct {
	Software Software
	// AS defaults to [RouterAS]. With [WitnessAS], the sessions use iBGP.
	AS int
	// Behind makes the client host of another router the new router. The witnesses and the database
	// hosts are then two hops away.
	Behind *Router
	// Edit, if set, changes the configuration after the test's addresses have been filled in.
	Edit func(config string) string
}

// Router is a host that runs FRR or BIRD.
type Router struct {
	Host *lab.Host
	// Client is a host that reaches all other hosts only through this router.
	Client *lab.Host

	options Options
	network *Network
	dir     string
	daemons []*lab.Process
	monitor *lab.Process
}

// AddRouter creates a router and its client, and starts the router.
func (n *Network) AddRouter(t testing.TB, o Options) *Router {
	t.Helper()
	o.AS = cmp.Or(o.AS, RouterAS)
	r := &Router{options: o, network: n}
	if front := o.Behind; front != nil {
		number := slices.Index(n.Routers, front) + 1
		r.Host = front.Client
		r.Client = n.addClient(t, r.Host, fmt.Sprintf("10.79.%d.2", number))
		runIP(t, front.Host, formatRoutes(fmt.Sprintf("10.79.%d.0", number), r.Host.IP()))
		// FRR does not resolve a next hop through the default route.
		runIP(t, r.Host, formatRoutes("10.77.0.0", gatewayOf(r.Host.IP())))
	} else {
		number := len(n.Routers) + 1
		r.Host = n.lab.AddHost(t, fmt.Sprint(o.Software, number), number)
		runIP(t, r.Host, "address add "+IPv6(r.Host)+"/64 dev eth0 nodad")
		r.Client = n.addClient(t, r.Host, fmt.Sprintf("10.78.%d.2", number))
	}
	n.Routers = append(n.Routers, r)
	// FRR refuses IPv6 sessions until the interface has a link-local address. The address that the kernel
	// creates is usable only after duplicate address detection.
	linkLocal := fmt.Sprintf("address add fe80::%d/64 nodad dev ", len(n.Routers))
	runIP(t, r.Host, linkLocal+"eth0", linkLocal+"eth1")
	applySysctl(t, r.Host, "router-sysctl.conf")
	r.dir = filepath.Join(n.lab.DataDir(), r.Host.Name())
	r.Host.Run(t, "install", "-d", "-o", "frr", r.dir)
	r.monitor = r.Host.MustStart(t, lab.Command{
		Name: "routes", Env: []string{"TZ=UTC"}, Argv: []string{"ip", "-oneline", "-tshort", "monitor", "route"},
	})
	r.Start(t)
	return r
}

// String returns the router's name in quorate.yaml.
func (r *Router) String() string { return r.Host.Name() }

var ebgpMultihopLine = regexp.MustCompile(`.* ebgp-multihop\n`)

// renderConfig returns the guide's configuration with the addresses of the test environment.
func (r *Router) renderConfig(t testing.TB) string {
	var replacements []string
	for i, w := range r.network.witnesses {
		replacements = append(replacements,
			fmt.Sprintf("10.0.%d.11", i+1), w.IP(), fmt.Sprintf("2001:db8:%d::11", i+1), IPv6(w))
	}
	replacements = append(replacements, "10.0.1.1", r.Host.IP(), fmt.Sprint(RouterAS), fmt.Sprint(r.options.AS))
	config := lab.ReadExample(t, "client-routing/"+string(r.options.Software)+".conf")
	config = strings.NewReplacer(replacements...).Replace(config)
	if r.options.AS == WitnessAS {
		config = ebgpMultihopLine.ReplaceAllString(config, "")
	}
	if r.options.Edit != nil {
		return r.options.Edit(config)
	}
	return config
}

// Start starts the routing daemons, and waits until they accept connections.
func (r *Router) Start(t testing.TB) {
	t.Helper()
	config := lab.WriteFile(t, r.dir, "router.conf", r.renderConfig(t))
	if r.options.Software == BIRD {
		config = lab.WriteFile(t, r.dir, "bird.conf", "log stderr all;\ninclude \""+config+"\";\n")
		r.startDaemon(t, "bird.ctl", "bird", "-f", "-c", config, "-s", r.dir+"/bird.ctl")
	} else {
		start := func(daemon, config, socket string) {
			r.startDaemon(t, socket, "/usr/lib/frr/"+daemon, "-f", config, "-i", r.dir+"/"+daemon+".pid",
				"-z", r.dir+"/zserv", "--vty_socket", r.dir, "-P", "0", "--log", "stdout")
		}
		start("zebra", "/dev/null", "zserv")
		start("bgpd", config, "bgpd.vty")
	}
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		return r.Host.TryRun(ctx, "ss", "-Hltn")
	}, ":179 ")
}

// startDaemon starts a program, and waits until it has created the named socket.
func (r *Router) startDaemon(t testing.TB, socket string, argv ...string) {
	t.Helper()
	socket = filepath.Join(r.dir, socket)
	must.NoError(t, os.RemoveAll(socket))
	p := r.Host.MustStart(t, lab.Command{Argv: argv})
	r.daemons = append(r.daemons, p)
	lab.Wait(t, lab.DefaultTimeout, argv[0]+" to start", func(context.Context) error {
		if p.Exited() {
			t.Fatalf("%s has exited:\n%s", argv[0], p.Output())
		}
		_, err := os.Stat(socket)
		return err
	})
}

// Stop stops the routing daemons, which then remove their routes from the kernel.
func (r *Router) Stop(t testing.TB) {
	t.Helper()
	for _, p := range slices.Backward(r.daemons) {
		p.Stop(t)
	}
	r.daemons = nil
}

// Restart stops the routing daemons and starts them again.
func (r *Router) Restart(t testing.TB) {
	t.Helper()
	r.Stop(t)
	r.Start(t)
}

// Query runs a command of vtysh or birdc, and returns its output.
func (r *Router) Query(ctx context.Context, command string) (string, error) {
	if r.options.Software == BIRD {
		return r.Host.TryRun(ctx, "birdc", "-s", r.dir+"/bird.ctl", command)
	}
	return r.Host.TryRun(ctx, "vtysh", "--vty_socket", r.dir, "-d", "bgpd", "-c", command)
}

// Software returns the routing suite that the router runs.
func (r *Router) Software() Software { return r.options.Software }

// CutWitnesses silently drops all traffic between the witnesses and the given routers, which must be
// on the witnesses' subnet. [Network.Heal] ends the cut.
func (n *Network) CutWitnesses(t testing.TB, routers ...*Router) {
	t.Helper()
	n.lab.Partition(t, n.witnesses, lab.Map(routers, func(r *Router) *lab.Host { return r.Host }))
}

// Heal ends all cuts of all routers.
func (n *Network) Heal(t testing.TB) {
	t.Helper()
	for _, r := range n.Routers {
		n.lab.Heal(t, r.Host)
	}
}
