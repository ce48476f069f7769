package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster"
)

// Options configures a run of the demo.
type Options struct {
	Out         io.Writer
	SkipFailure bool // SkipFailure skips the site failure, and keeps the demo running until its context ends.
	// BrowserWait is how long the demo waits for the user to open the web UI. If the user opens it,
	// the demo keeps running after the failover.
	BrowserWait time.Duration
	// HoldPromotion stops the failover before the promotion, until the user sends POST /promote.
	HoldPromotion bool
	// StartWitness runs one witness until ctx ends.
	StartWitness func(ctx context.Context, n WitnessConfig) error
}

// demo is the state of one run of the demo.
type demo struct {
	opts    Options
	nodes   []WitnessConfig
	hosts   []*simulatedHost // hosts has the hosts of all clusters, and starts with db1 and db2.
	api     *witnessAPI
	clients *clients

	witnesses []*witnessInstance
	// failureMu serializes the injection of failures.
	failureMu sync.Mutex
	// url is the address of the control server, which injects failures and redirects to the web UI.
	url        string
	isUIOpened atomic.Bool // isUIOpened is true once the user has followed that redirect.
}

// Run runs the demo. It returns nil only if every step had the expected outcome.
func Run(ctx context.Context, opts Options) error {
	if err := usePlainTCP(); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "quorate-demo-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d := &demo{opts: opts}
	if d.nodes, err = planNodes(ctx, dir); err != nil {
		return err
	}
	g, gctx := errgroup.WithContext(ctx)
	err = d.runScenario(gctx, g)
	cancel()
	for _, h := range d.hosts {
		h.powerOff()
	}
	err = errors.Join(err, g.Wait())
	for _, w := range d.witnesses {
		// cutOff is set while the site of the witness is cut off. Removing it closes the sockets
		// that it holds.
		if w.cutOff != nil {
			err = errors.Join(err, w.cutOff.remove())
		}
	}
	return err
}

// usePlainTCP turns off Multipath TCP, which Go uses for listeners by default. Its sockets lack the
// option with which a [blackhole] silences them.
func usePlainTCP() error { return os.Setenv("GODEBUG", os.Getenv("GODEBUG")+",multipathtcp=0") }

func (d *demo) printLine(format string, args ...any) {
	fmt.Fprintln(d.opts.Out, usererror.WrapSummaries(fmt.Sprintf(format, args...)))
}

// runScenario starts the witnesses and the clusters, tests fencing, and then runs the site failure.
func (d *demo) runScenario(ctx context.Context, g *errgroup.Group) error {
	d.api = &witnessAPI{}
	d.clients = &clients{name: "primary.demo." + demoZone}
	for i, n := range d.nodes {
		// The witness at the site that fails comes last, so that requests do not wait for it.
		d.api.servers = append(d.api.servers, d.nodes[(i+1)%len(d.nodes)].HTTPAddr)
		d.clients.servers = append(d.clients.servers, n.DNSAddr)
		w := &witnessInstance{WitnessConfig: n}
		d.witnesses = append(d.witnesses, w)
		d.startWitness(ctx, g, w)
	}
	if err := d.waitUntil(ctx, 30*time.Second, "the witnesses elect a leader", d.checkWitnessesReady); err != nil {
		return err
	}
	if err := d.startControlServer(ctx, g); err != nil {
		return err
	}
	d.printLine("Three witnesses are running at site1, site2 and site3. Web UI: %s/", d.url)
	if err := d.startClusters(ctx, g); err != nil {
		return err
	}
	d.printLine("The primary pg1 is at site1 and its synchronous standby pg2 is at site2. Both BMCs have been tested.")
	d.printLine("The clusters orders and accounts have their primaries at site2 and site3.")
	if d.opts.SkipFailure {
		d.printLine("A switchover drill of the cluster accounts is running.")
		d.runDrill(ctx)
		return d.keepRunning(ctx)
	}
	if d.opts.BrowserWait > 0 {
		d.awaitBrowserAndDrill(ctx)
	}
	if err := d.failSite(ctx); err != nil {
		return err
	}
	if d.opts.BrowserWait > 0 && d.isUIOpened.Load() {
		return d.keepRunning(ctx)
	}
	d.printLine("\nUse `make run` to keep the demo running and cause failures yourself.")
	return nil
}

// awaitBrowserAndDrill runs the drill while it waits for the user to open the web UI. The drill
// must end before the site fails, because the witnesses abort a drill when a real failure occurs.
func (d *demo) awaitBrowserAndDrill(ctx context.Context) {
	d.printLine("Open the web UI to watch a switchover drill of the cluster accounts, and then a site failure. "+
		"The demo waits up to %s for you to open the UI.", d.opts.BrowserWait)
	var browser sync.WaitGroup
	defer browser.Wait()
	browser.Go(func() {
		_ = d.waitUntil(ctx, d.opts.BrowserWait, "the web UI is opened", d.checkUIOpened) // Opening it is optional.
	})
	d.runDrill(ctx)
}

// checkUIOpened returns an error until the user has opened the web UI.
func (d *demo) checkUIOpened(context.Context) error {
	if !d.isUIOpened.Load() {
		return errors.New("the web UI has not been opened")
	}
	return nil
}

// submitRequest sends a request to the witnesses and waits until it has finished. It returns an
// error unless the request succeeded.
func (d *demo) submitRequest(ctx context.Context, path string, payload any) error {
	var body adminapi.RequestStatusBody
	if err := d.api.do(ctx, "POST", path, payload, &body); err != nil {
		return err
	}
	err := d.waitUntil(ctx, 30*time.Second, "the request finishes", func(ctx context.Context) error {
		err := d.api.do(ctx, "GET", fmt.Sprintf("/v1/requests/%d?consistent=true", body.Request.ID), nil, &body)
		if err == nil && body.Request.IsOpen() {
			return fmt.Errorf("the request has not finished (status: %s)", body.Request.Status)
		}
		return err
	})
	if err == nil && body.Request.Status != cluster.StatusDone {
		return errors.New(body.Request.Message)
	}
	return err
}

// checkWitnessesReady returns an error unless every witness reports that it is ready.
func (d *demo) checkWitnessesReady(ctx context.Context) error {
	for _, n := range d.nodes {
		one := witnessAPI{servers: []string{n.HTTPAddr}}
		if err := one.do(ctx, "GET", "/readyz", nil, nil); err != nil {
			return err
		}
	}
	return nil
}

// getCluster returns the status of a cluster from a consistent read. A Raft follower might
// otherwise lag behind what the client has already seen.
func (d *demo) getCluster(ctx context.Context, name string) (*adminapi.ClusterView, error) {
	var doc adminapi.ClusterBody
	return &doc.Cluster, d.api.do(ctx, "GET", "/v1/clusters/"+name+"?consistent=true", nil, &doc)
}

// errTimedOut starts the error of a wait that has reached its time limit.
var errTimedOut = errors.New("timed out")

// waitUntil calls check until it returns nil. After the time limit, it returns an error with the
// description what and the last cause.
func (d *demo) waitUntil(
	ctx context.Context, limit time.Duration, what string, check func(context.Context) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var cause error
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if cause == nil || ctx.Err() == nil { // An attempt that the timeout interrupted would hide the cause.
			cause = err
		}
		select {
		case <-ctx.Done():
			if errors.Is(cause, errTimedOut) { // A nested wait has already described the timeout.
				return cause
			}
			return fmt.Errorf("%w after %s while waiting until %s. The last check found these problems:\n%w",
				errTimedOut, limit, what, cause)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// keepRunning prints commands to try, and blocks until ctx ends.
func (d *demo) keepRunning(ctx context.Context) error {
	d.printLine("\nThe demo keeps running until you press Ctrl-C. In another terminal:")
	server := "http://" + d.nodes[1].HTTPAddr
	host, port, _ := net.SplitHostPort(d.nodes[1].DNSAddr)
	fmt.Fprintf(d.opts.Out, `
  export QUORATE_SERVER=%s
  bin/witnessctl status
  bin/witnessctl cluster show demo
  bin/witnessctl cluster history demo --id last
  bin/witnessctl switchover demo --reason "trying it"
  bin/witnessctl fence off db2 --reason "trying it"    # db2 is the replica; fencing the primary is refused
  bin/witnessctl fence on db2 --reason "back again"
  bin/witnessctl drill run there-and-back --reason "trying it"
  bin/witnessctl drill history
  bin/witnessctl service list
  bin/witnessctl events
  bin/witnessctl dns show %s
  dig @%s -p %s primary.demo.%s
  curl -s %s/v1/clusters/demo/role/primary

`, "http://"+strings.Join(d.api.servers, ",http://"), demoZone, host, port, demoZone, server)
	fmt.Fprintf(d.opts.Out, failureHelp, d.url)
	<-ctx.Done()
	return nil
}
