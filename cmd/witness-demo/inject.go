package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/fencing/simulated"
)

// witnessInstance is a witness that can be stopped, and started again with its data.
type witnessInstance struct {
	WitnessConfig
	stop context.CancelFunc // stop is nil while the witness is stopped.
	done chan struct{}

	cutOff *blackhole // cutOff is set while the witness's site has no network.
}

// startWitness starts a witness in the background, unless it is already running.
func (d *demo) startWitness(ctx context.Context, g *errgroup.Group, w *witnessInstance) {
	if w.stop != nil {
		return
	}
	witnessCtx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	w.stop = cancel
	w.done = done
	g.Go(func() error {
		defer close(done)
		err := d.opts.StartWitness(witnessCtx, w.WitnessConfig)
		if witnessCtx.Err() != nil {
			return nil
		}
		return err
	})
}

// stopAndWait stops the witness and waits until it has exited.
func (w *witnessInstance) stopAndWait() {
	if w.stop != nil {
		w.stop()
		<-w.done
		w.stop = nil
	}
}

// startControlServer starts the HTTP server with which the user injects and ends failures, as in
// POST /kill/primary. Its root path redirects to the web UI, which tells the demo that the user is
// watching.
func (d *demo) startControlServer(ctx context.Context, g *errgroup.Group) error {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.77.0.1:0")
	if err != nil {
		return err
	}
	d.url = "http://" + l.Addr().String()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		d.isUIOpened.Store(true)
		// The suggested commands stop the other two witnesses, so w2 serves the web UI.
		http.Redirect(w, r, "http://"+d.nodes[1].HTTPAddr+"/", http.StatusFound)
	})
	mux.HandleFunc("POST /promote", func(http.ResponseWriter, *http.Request) {
		standby := d.hosts[1].member
		standby.isHeld.Store(false)
		standby.wakeLoop()
	})
	mux.HandleFunc("POST /{what}/{name}", func(w http.ResponseWriter, r *http.Request) {
		d.failureMu.Lock()
		defer d.failureMu.Unlock()
		outcome, err := d.applyFailureAction(ctx, g, r.PathValue("what"), r.PathValue("name"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		d.printLine("%s", outcome)
		fmt.Fprintln(w, outcome)
	})
	srv := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	g.Go(func() error {
		if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	context.AfterFunc(ctx, func() { _ = srv.Close() })
	return nil
}

// applyFailureAction injects or ends one failure, and returns a description of the effect. The
// actions kill, freeze and thaw apply to a host, cut and restore to a site, and lose and return to
// a witness. The name "primary" stands for the host of demoCluster's primary.
func (d *demo) applyFailureAction(ctx context.Context, g *errgroup.Group, action, name string) (string, error) {
	if name == "primary" {
		c, err := d.getCluster(ctx, demoCluster)
		if err != nil {
			return "", err
		}
		name = "db" + strings.TrimPrefix(c.Primary, "pg")
	}
	for _, h := range d.hosts {
		switch {
		case name != h.name:
		case action == "kill":
			h.powerOff()
			return h.name + " has crashed. Its BMC still reports On.", nil
		case action == "freeze":
			return "The BMC of " + h.name + " accepts connections but does not respond.", h.bmc.SetFaults(
				simulated.StallConnect,
			)
		case action == "thaw":
			return "The BMC of " + h.name + " responds again.", h.bmc.SetFaults()
		}
	}
	for i, w := range d.witnesses {
		switch {
		case w.cutOff != nil:
			if action == "restore" && name == w.Site {
				return w.Site + " is reachable again.", d.restoreSite(ctx, g, i)
			}
		case action == "cut" && name == w.Site:
			return w.Site + " is cut off from the network.", d.cutSite(i)
		case action == "lose" && name == w.Name:
			w.stopAndWait()
			return w.Name + " is stopped.", nil
		case action == "return" && name == w.Name:
			d.startWitness(ctx, g, w)
			return w.Name + " is running again.", nil
		}
	}
	return "", fmt.Errorf("cannot %s %s. The available actions depend on the target:\n"+
		"  a host (such as db1): kill, freeze, thaw\n"+
		"  a site (site1 to site3): cut, restore\n"+
		"  a witness (w1 to w3): lose, return\n"+
		"If a site is cut off, restore it before you do anything else to that site or its witness",
		action, name)
}

// cutSite silently drops all traffic of a site: its witness, its hosts and their BMCs. The hosts
// keep running. The witness is stopped, because its outgoing connections have no address of their
// own that could be filtered.
func (d *demo) cutSite(i int) (err error) {
	w := d.witnesses[i]
	addresses := []netip.Addr{netip.MustParseAddrPort(w.HTTPAddr).Addr()}
	for _, h := range d.hostsAt(w.Site) {
		h.member.isCutOff.Store(true)
		addresses = append(addresses, netip.MustParseAddr(h.member.addr), netip.MustParseAddr(h.bmcAddr))
	}
	w.cutOff, err = newBlackhole(addresses)
	if w.stop != nil {
		w.stop()
	}
	return err
}

// restoreSite reconnects a site that cutSite has cut off, and restarts its witness.
func (d *demo) restoreSite(ctx context.Context, g *errgroup.Group, i int) error {
	w := d.witnesses[i]
	err := w.cutOff.remove()
	w.cutOff = nil
	w.stopAndWait() // Its ports are free only when it has stopped completely.
	d.startWitness(ctx, g, w)
	for _, h := range d.hostsAt(w.Site) {
		h.member.isCutOff.Store(false)
	}
	return err
}

// hostsAt returns the hosts at a site.
func (d *demo) hostsAt(site string) []*simulatedHost {
	return slices.DeleteFunc(slices.Clone(d.hosts), func(h *simulatedHost) bool { return h.site != site })
}

// failureHelp lists the commands that cause failures, each with the command that ends the failure.
const failureHelp = `Cause a failure, and follow it with witnessctl status --watch:

  curl -X POST %[1]s/kill/primary    # crash the host of demo's primary
  curl -X POST %[1]s/cut/site1       # cut a site off; undo with:
  curl -X POST %[1]s/restore/site1
  curl -X POST %[1]s/freeze/db2      # freeze a BMC; undo with:
  curl -X POST %[1]s/thaw/db2
  curl -X POST %[1]s/lose/w3         # stop a witness; undo with:
  curl -X POST %[1]s/return/w3

`
