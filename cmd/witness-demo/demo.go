package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// Options of a demo.
type Options struct {
	Out         io.Writer
	SkipFailure bool // do not kill anything; run until ctx ends
	// BrowserWait is how long the play waits for somebody to open the page. If somebody does, all stays running after it.
	BrowserWait  time.Duration
	StartWitness func(ctx context.Context, n WitnessConfig) error
}

// demo is one run of it.
type demo struct {
	opts    Options
	nodes   []WitnessConfig
	hosts   []*machine
	api     *witnessAPI
	clients *clients

	witnesses []*running
	troubling sync.Mutex
	url       string      // of its own server, which breaks things and leads to the page
	opened    atomic.Bool // somebody has gone to the page by it
}

// Run shows the demo. It returns nil only if the outcome is right.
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
	err = d.scene(gctx, g)
	cancel()
	for _, h := range d.hosts {
		h.cut()
	}
	err = errors.Join(err, g.Wait())
	for _, w := range d.witnesses {
		if w.cutOff != nil {
			err = errors.Join(err, w.cutOff.remove())
		}
	}
	return err
}

// usePlainTCP turns off Multipath TCP, which Go uses for listeners by default. Its sockets lack the
// option with which a [blackhole] silences them.
func usePlainTCP() error { return os.Setenv("GODEBUG", os.Getenv("GODEBUG")+",multipathtcp=0") }

func (d *demo) say(format string, args ...any) { fmt.Fprintf(d.opts.Out, format+"\n", args...) }

// scene sets everything up and runs the site failure.
func (d *demo) scene(ctx context.Context, g *errgroup.Group) error {
	d.api = &witnessAPI{}
	d.clients = &clients{name: "primary.demo." + demoZone}
	for i, n := range d.nodes {
		// The witness at the site that fails comes last, so that requests do not wait for it.
		d.api.servers = append(d.api.servers, d.nodes[(i+1)%len(d.nodes)].HTTPAddr)
		d.clients.servers = append(d.clients.servers, n.DNSAddr)
		w := &running{WitnessConfig: n}
		d.witnesses = append(d.witnesses, w)
		d.wake(ctx, g, w)
	}
	if err := d.until(ctx, 30*time.Second, "the witnesses elect a leader", d.ready); err != nil {
		return err
	}
	if err := d.serve(ctx, g); err != nil {
		return err
	}
	d.say("Three witnesses are running at site1, site2 and site3. Web UI: %s/", d.url)
	if err := d.boot(ctx, g); err != nil {
		return err
	}
	if err := d.testFencing(ctx); err != nil {
		return err
	}
	d.say("The primary pg1 is at site1 and its synchronous standby pg2 is at site2. Both BMCs are tested.")
	if d.opts.SkipFailure {
		return d.stay(ctx)
	}
	if d.opts.BrowserWait > 0 {
		d.say("Open the web UI to watch the failover. Otherwise it starts in %s.", d.opts.BrowserWait)
		_ = d.until(ctx, d.opts.BrowserWait, "the web UI is opened", d.watched) // Opening it is optional.
	}
	if err := d.failSite(ctx); err != nil {
		return err
	}
	if d.opts.BrowserWait > 0 && d.opened.Load() {
		return d.stay(ctx)
	}
	d.say("\nUse `make run` to keep the demo running and cause failures yourself.")
	return nil
}

// watched says whether somebody has opened the page.
func (d *demo) watched(context.Context) error {
	if !d.opened.Load() {
		return errors.New("the web UI has not been opened")
	}
	return nil
}

// boot configures the cluster, powers its hosts on and starts the client. pg1 becomes primary.
func (d *demo) boot(ctx context.Context, g *errgroup.Group) error {
	for i := range 2 {
		m := &member{name: fmt.Sprintf("pg%d", i+1), addr: fmt.Sprintf("127.77.0.2%d", i+1), wakeUp: make(chan struct{}, 1)}
		for j := range d.nodes { // The witness at its own site comes first.
			m.endpoints = append(m.endpoints, "http://"+d.nodes[(i+j)%len(d.nodes)].EtcdAddr)
		}
		h, err := newHost(ctx, fmt.Sprintf("db%d", i+1), fmt.Sprintf("127.77.0.3%d", i+1), m)
		if err != nil {
			return err
		}
		d.hosts = append(d.hosts, h)
		g.Go(func() error { return h.bmc.Run(ctx) })
	}
	first, second := d.hosts[0], d.hosts[1]
	first.member.peer = second.member
	second.member.peer = first.member
	err := d.until(ctx, 15*time.Second, "the configuration is applied", func(ctx context.Context) error {
		return d.api.do(ctx, "PUT", "/v1/config?by=demo", config(d.hosts, d.nodes), nil)
	})
	if err != nil {
		return err
	}
	g.Go(func() error {
		d.clients.runRemote(ctx)
		return nil
	})
	first.boot()
	err = d.until(ctx, 30*time.Second, "a client writes to pg1", func(context.Context) error {
		return errors.Join(first.fault(), d.clients.checkWritesTo(first.member.name))
	})
	if err != nil {
		return err
	}
	second.boot()
	return d.awaitPair(ctx, first)
}

// awaitPair waits until the client writes to the member on a host, and the witnesses know that the
// other member is its synchronous standby.
func (d *demo) awaitPair(ctx context.Context, primary *machine) error {
	name := primary.member.name
	return d.until(ctx, 30*time.Second, name+" has a synchronous standby", func(ctx context.Context) error {
		c, err := d.cluster(ctx)
		if err != nil {
			return err
		}
		isNotReady := func(m api.MemberView) bool { return !m.Ready || m.Fenced }
		if c.Primary != name || slices.ContainsFunc(c.Members, isNotReady) {
			err = fmt.Errorf("the primary is %q, and the members are %+v", c.Primary, c.Members)
		}
		return errors.Join(err, d.hosts[0].fault(), d.hosts[1].fault(), d.clients.checkWritesTo(name))
	})
}

// testFencing takes the steps of `witnessctl cluster test-fencing`. Each host is power-cycled while
// it is the standby, and then takes over. At the end pg1 is the primary again.
func (d *demo) testFencing(ctx context.Context) error {
	for _, pair := range [][2]*machine{{d.hosts[0], d.hosts[1]}, {d.hosts[1], d.hosts[0]}} {
		primary, standby := pair[0], pair[1]
		reboot := api.FenceRequest{Op: "reboot", Host: standby.name, By: "demo", Reason: "fencing test"}
		if err := d.request(ctx, "/v1/fences", reboot); err != nil {
			return err
		}
		if err := d.awaitPair(ctx, primary); err != nil {
			return err
		}
		move := api.SwitchoverRequest{To: standby.member.name, By: "demo", Reason: "fencing test"}
		// The standby may be out of /sync for a moment after its reboot.
		err := d.until(ctx, 30*time.Second, "the switchover is done", func(ctx context.Context) error {
			return d.request(ctx, "/v1/clusters/demo/switchover", move)
		})
		if err != nil {
			return err
		}
		if err := d.awaitPair(ctx, standby); err != nil {
			return err
		}
	}
	return nil
}

// request sends a request to the witnesses and waits for its result.
func (d *demo) request(ctx context.Context, path string, order any) error {
	var body adminapi.RequestStatusBody
	if err := d.api.do(ctx, "POST", path, order, &body); err != nil {
		return err
	}
	err := d.until(ctx, 30*time.Second, "the request finishes", func(ctx context.Context) error {
		err := d.api.do(ctx, "GET", fmt.Sprintf("/v1/requests/%d?consistent=true", body.Request.ID), nil, &body)
		if err == nil && body.Request.IsOpen() {
			return fmt.Errorf("the status of the request is %s", body.Request.Status)
		}
		return err
	})
	if err == nil && body.Request.Status != cluster.StatusDone {
		return errors.New(body.Request.Message)
	}
	return err
}

func (d *demo) ready(ctx context.Context) error {
	for _, n := range d.nodes {
		one := witnessAPI{servers: []string{n.HTTPAddr}}
		if err := one.do(ctx, "GET", "/readyz", nil, nil); err != nil {
			return err
		}
	}
	return nil
}

// cluster returns what a quorum knows: a follower may not have heard yet of what the client has seen.
func (d *demo) cluster(ctx context.Context) (*adminapi.ClusterView, error) {
	var doc adminapi.ClusterBody
	return &doc.Cluster, d.api.do(ctx, "GET", "/v1/clusters/demo?consistent=true", nil, &doc)
}

// until waits for a condition.
func (d *demo) until(ctx context.Context, limit time.Duration, what string, ok func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var cause error
	for {
		err := ok(ctx)
		if err == nil {
			return nil
		}
		if cause == nil || ctx.Err() == nil { // An attempt that the timeout interrupted would hide the cause.
			cause = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("timed out after %s while waiting until %s. Last error: %w", limit, what, cause)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// stay leaves everything running and lists commands to try.
func (d *demo) stay(ctx context.Context) error {
	d.say("\nThe demo keeps running until you press Ctrl-C. In another terminal:")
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
  bin/witnessctl events
  bin/witnessctl dns show %s
  dig @%s -p %s primary.demo.%s
  curl -s %s/v1/clusters/demo/role/primary

`, "http://"+strings.Join(d.api.servers, ",http://"), demoZone, host, port, demoZone, server)
	fmt.Fprintf(d.opts.Out, troubleHelp, d.url)
	<-ctx.Done()
	return nil
}
