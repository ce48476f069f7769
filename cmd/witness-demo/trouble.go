package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/fencing/simulated"
)

// running is a witness that can be stopped, and started again with its data.
type running struct {
	WitnessConfig
	stop context.CancelFunc // nil while it is lost
	done chan struct{}

	cutOff *blackhole // set while its site has no network
}

// wake starts a witness, unless it runs.
func (d *demo) wake(ctx context.Context, g *errgroup.Group, w *running) {
	if w.stop != nil {
		return
	}
	own, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	w.stop, w.done = cancel, done
	g.Go(func() error {
		defer close(done)
		err := d.opts.StartWitness(own, w.WitnessConfig)
		if own.Err() != nil {
			return nil
		}
		return err
	})
}

func (w *running) lose() {
	if w.stop != nil {
		w.stop()
		<-w.done
		w.stop = nil
	}
}

// serve breaks things on demand, and undoes it: POST /kill/primary. And it leads to the page, and so knows that somebody looks.
func (d *demo) serve(ctx context.Context, g *errgroup.Group) error {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.77.0.1:0")
	if err != nil {
		return err
	}
	d.url = "http://" + l.Addr().String()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		d.opened.Store(true)
		http.Redirect(w, r, "http://"+d.nodes[1].HTTPAddr+"/", http.StatusFound) // the help has the others lost
	})
	mux.HandleFunc("POST /{what}/{name}", func(w http.ResponseWriter, r *http.Request) {
		d.troubling.Lock()
		defer d.troubling.Unlock()
		said, err := d.trouble(ctx, g, r.PathValue("what"), r.PathValue("name"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		d.say("%s", said)
		fmt.Fprintln(w, said)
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

// trouble does one thing and says what it means. A site has a witness, a host and its BMC.
func (d *demo) trouble(ctx context.Context, g *errgroup.Group, what, name string) (string, error) {
	if name == "primary" {
		c, err := d.cluster(ctx)
		if err != nil {
			return "", err
		}
		name = "db" + strings.TrimPrefix(c.Primary, "pg")
	}
	for _, h := range d.hosts {
		switch {
		case name != h.name:
		case what == "kill":
			h.cut()
			return h.name + " has crashed. Its BMC still reports On.", nil
		case what == "freeze":
			return "The BMC of " + h.name + " accepts connections but does not respond.", h.bmc.SetFaults(simulated.StallConnect)
		case what == "thaw":
			return "The BMC of " + h.name + " responds again.", h.bmc.SetFaults()
		}
	}
	for i, w := range d.witnesses {
		switch {
		case w.cutOff != nil:
			if what == "restore" && name == w.Site {
				return w.Site + " is reachable again.", d.restoreSite(ctx, g, i)
			}
		case what == "cut" && name == w.Site:
			return w.Site + " is cut off from the network.", d.cutSite(i)
		case what == "lose" && name == w.Name:
			w.lose()
			return w.Name + " is stopped.", nil
		case what == "return" && name == w.Name:
			d.wake(ctx, g, w)
			return w.Name + " is running again.", nil
		}
	}
	return "", fmt.Errorf("cannot %s %s. Check the spelling of the action and the name. "+
		"If both are correct, the action is not possible in the current state", what, name)
}

// cutSite silently drops all traffic of a site: its witness, and its host and BMC if it has them.
// The host keeps running. The witness is stopped, because its outgoing connections have no address
// of their own that could be filtered.
func (d *demo) cutSite(i int) (err error) {
	w := d.witnesses[i]
	addresses := []netip.Addr{netip.MustParseAddrPort(w.HTTPAddr).Addr()}
	if i < len(d.hosts) {
		h := d.hosts[i]
		h.member.isCutOff.Store(true)
		addresses = append(addresses, netip.MustParseAddr(h.member.addr), netip.MustParseAddr(h.bmcAddr))
	}
	w.cutOff, err = newBlackhole(addresses)
	if w.stop != nil {
		w.stop()
	}
	return err
}

func (d *demo) restoreSite(ctx context.Context, g *errgroup.Group, i int) error {
	w := d.witnesses[i]
	err := w.cutOff.remove()
	w.cutOff = nil
	w.lose() // Its ports are free only when it has stopped completely.
	d.wake(ctx, g, w)
	if i < len(d.hosts) {
		d.hosts[i].member.isCutOff.Store(false)
	}
	return err
}

// troubleHelp lists the commands that cause failures, each with the command that ends the failure.
const troubleHelp = `Cause a failure, and follow it with witnessctl status --watch:

  curl -X POST %[1]s/kill/primary    # crash the primary's host
  curl -X POST %[1]s/cut/site1       # cut a site off; undo with:
  curl -X POST %[1]s/restore/site1
  curl -X POST %[1]s/freeze/db2      # freeze a BMC; undo with:
  curl -X POST %[1]s/thaw/db2
  curl -X POST %[1]s/lose/w3         # stop a witness; undo with:
  curl -X POST %[1]s/return/w3

`
