package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"quorate/fencing/simulated"
)

// running is a witness that can be stopped, and started again with its data.
type running struct {
	Node
	stop context.CancelFunc // nil while it is lost
	done chan struct{}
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
		err := d.opts.Start(own, w.Node)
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
		http.Redirect(w, r, "http://"+d.nodes[1].HTTP+"/", http.StatusFound) // the help has the others lost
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
		name = "db" + strings.TrimPrefix(c.Holder, "pg")
	}
	for i, h := range d.hosts {
		w := d.witnesses[i]
		switch {
		case what == "kill" && name == h.name:
			h.cut()
			return h.name + " is dead; its BMC still says On", nil
		case what == "freeze" && name == h.name:
			return "the BMC of " + h.name + " accepts connections and says nothing", h.bmc.SetFault(simulated.StallConnect)
		case what == "thaw" && name == h.name:
			return "the BMC of " + h.name + " answers again", h.bmc.SetFault()
		case what == "lose" && name == w.Name:
			w.lose()
			return w.Name + " is gone", nil
		case what == "return" && name == w.Name:
			d.wake(ctx, g, w)
			return w.Name + " is back", nil
		case what == "cut" && name == w.Site:
			w.lose()
			h.cut()
			return fmt.Sprintf("nobody reaches %s any more: %s, %s and its BMC are silent", w.Site, w.Name, h.name), h.bmc.SetFault(simulated.StallConnect)
		case what == "mend" && name == w.Site:
			d.wake(ctx, g, w)
			err := h.bmc.SetFault()
			if h.bmc.Power("1") == "On" {
				h.boot()
			}
			return w.Site + " is there again", err
		}
	}
	return "", fmt.Errorf("%s %s: there is no such trouble here", what, name)
}

// troubleHelp are the commands that break things, each with what undoes it.
const troubleHelp = `Break something, and do what status says (witnessctl watch shows it live):

  curl -X POST %[1]s/kill/primary   # the primary dies; undo: what status says
  curl -X POST %[1]s/cut/site1      # cut a site; undo:
  curl -X POST %[1]s/mend/site1
  curl -X POST %[1]s/freeze/db2     # freeze a BMC: status tells within a minute; undo:
  curl -X POST %[1]s/thaw/db2
  curl -X POST %[1]s/lose/w3        # lose a witness; undo:
  curl -X POST %[1]s/return/w3

`
