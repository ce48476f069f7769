package demo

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

	"quorate/witness/cluster"
	"quorate/witness/cluster/report"
	"quorate/witness/host"
	"quorate/witness/httpapi"
)

// Options of a demo.
type Options struct {
	Out  io.Writer
	Stay bool // do not kill anything; run until ctx ends
	// Wait is how long the play waits for somebody to open the page. If somebody does, all stays running after it.
	Wait  time.Duration
	Start func(ctx context.Context, n Node) error
}

// demo is one run of it.
type demo struct {
	opts  Options
	nodes []Node
	hosts []*machine
	api   *api
	began time.Time
	cli   *client

	witnesses []*running
	troubling sync.Mutex
	url       string      // of its own server, which breaks things and leads to the page
	opened    atomic.Bool // somebody has gone to the page by it
}

// Run shows the demo. It returns nil only if the outcome is right.
func Run(ctx context.Context, opts Options) error {
	dir, err := os.MkdirTemp("", "quorate-demo-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d := &demo{opts: opts, began: time.Now()}
	if d.nodes, err = planNodes(ctx, dir); err != nil {
		return err
	}
	g, gctx := errgroup.WithContext(ctx)
	err = d.scene(gctx, g)
	cancel()
	for _, h := range d.hosts {
		h.cut()
	}
	return errors.Join(err, g.Wait())
}

func (d *demo) say(format string, args ...any) {
	fmt.Fprintf(d.opts.Out, "%6.2fs  %s\n", time.Since(d.began).Seconds(), fmt.Sprintf(format, args...))
}

// scene sets everything up and plays.
func (d *demo) scene(ctx context.Context, g *errgroup.Group) error {
	d.api = &api{}
	var etcd, dnsServers []string
	for _, n := range d.nodes {
		d.api.servers = append(d.api.servers, n.HTTP)
		etcd = append(etcd, "http://"+n.Etcd)
		dnsServers = append(dnsServers, n.DNS)
		w := &running{Node: n}
		d.witnesses = append(d.witnesses, w)
		d.wake(ctx, g, w)
	}
	if err := d.until(ctx, 30*time.Second, "the witnesses elect a leader", d.ready); err != nil {
		return err
	}
	if err := d.serve(ctx, g); err != nil {
		return err
	}
	d.say("three witnesses agree on a leader; their page: %s/", d.url)
	if err := d.boot(ctx, g, etcd); err != nil {
		return err
	}
	d.cli = &client{name: "primary.demo." + demoZone, servers: dnsServers}
	for _, h := range d.hosts {
		d.cli.members = append(d.cli.members, h.member)
	}
	g.Go(func() error { return d.cli.run(ctx) })
	if err := d.until(ctx, 30*time.Second, "a client writes through DNS", func(context.Context) error { return d.writing("") }); err != nil {
		return err
	}
	if d.opts.Stay {
		return d.stay(ctx)
	}
	if d.opts.Wait > 0 {
		d.say("open the page to watch the failover; without you it begins in %s", d.opts.Wait)
		_ = d.until(ctx, d.opts.Wait, "somebody looks", d.watched) // nobody has to
	}
	if err := d.proveSpare(ctx); err != nil {
		return err
	}
	if err := d.killPrimary(ctx); err != nil {
		return err
	}
	if d.opts.Wait > 0 && d.opened.Load() {
		return d.stay(ctx)
	}
	fmt.Fprintln(d.opts.Out, "`make run` keeps all this running, with the page, and lets you break things yourself.")
	return nil
}

// watched says whether somebody has opened the page.
func (d *demo) watched(context.Context) error {
	if !d.opened.Load() {
		return errors.New("nobody has opened the page")
	}
	return nil
}

// boot declares the cluster and switches its hosts on.
func (d *demo) boot(ctx context.Context, g *errgroup.Group, etcd []string) error {
	rows := &atomic.Int64{}
	for i := 1; i <= 3; i++ {
		m := &member{name: fmt.Sprintf("pg%d", i), addr: fmt.Sprintf("127.77.0.2%d", i), endpoints: etcd, rows: rows}
		h, err := newHost(ctx, fmt.Sprintf("db%d", i), m)
		if err != nil {
			return err
		}
		d.hosts = append(d.hosts, h)
		g.Go(func() error { return h.bmc.Run(ctx) })
	}
	err := d.until(ctx, 15*time.Second, "the configuration is applied", func(ctx context.Context) error {
		return d.api.do(ctx, "PUT", "/v1/config?by=demo", config(d.hosts, d.nodes), nil)
	})
	if err != nil {
		return err
	}
	for _, h := range d.hosts {
		h.boot()
	}
	return d.until(ctx, 30*time.Second, "one primary and two replicas report", d.whole)
}

// whole says whether every member is there.
func (d *demo) whole(ctx context.Context) error {
	c, err := d.cluster(ctx)
	if err != nil {
		return err
	}
	for _, h := range d.hosts {
		if err := h.fault(); err != nil {
			return err
		}
	}
	ready := 0
	for _, m := range c.Members {
		if m.Ready {
			ready++
		}
	}
	if c.Holder == "" || ready != len(d.hosts) {
		return fmt.Errorf("holder %q, %d members ready", c.Holder, ready)
	}
	return nil
}

func (d *demo) ready(ctx context.Context) error {
	for _, n := range d.nodes {
		if err := d.api.ask(ctx, "http://"+n.HTTP, "GET", "/readyz", nil, nil); err != nil {
			return err
		}
	}
	return nil
}

// cluster returns what a quorum knows: a follower may not have heard yet of what the client has seen.
func (d *demo) cluster(ctx context.Context) (*httpapi.ClusterView, error) {
	var doc httpapi.ClusterBody
	return &doc.Cluster, d.api.do(ctx, "GET", "/v1/clusters/demo?consistent=true", nil, &doc)
}

// failover returns the newest failover that is over, once its outage is known.
func (d *demo) failover(ctx context.Context) (*cluster.Run, error) {
	var doc struct {
		Runs []*cluster.Run `json:"runs"`
	}
	if err := d.api.do(ctx, "GET", "/v1/clusters/demo/history", nil, &doc); err != nil {
		return nil, err
	}
	for _, run := range slices.Backward(doc.Runs) {
		if _, _, measured := run.Outage(); measured && run.Kind == cluster.RunFailover {
			return run, nil
		}
	}
	return nil, errors.New("the history has no failover whose outage is known")
}

// writing says whether rows are accepted by somebody other than not.
func (d *demo) writing(not string) error {
	by, rows, _, _ := d.cli.seen()
	if rows == 0 || by == not {
		return fmt.Errorf("%d rows, the last one on %q", rows, by)
	}
	return nil
}

// until waits for a condition.
func (d *demo) until(ctx context.Context, limit time.Duration, what string, ok func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		err := ok(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waited %s in vain until %s: %w", limit, what, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// killPrimary is the play: the power of the primary's host fails.
func (d *demo) killPrimary(ctx context.Context) error {
	before, err := d.cluster(ctx)
	if err != nil {
		return err
	}
	victim := d.hostOf(before.Holder)
	if victim == nil {
		return fmt.Errorf("holder %q is no member of the demo", before.Holder)
	}
	d.say("%s on %s holds demo with epoch %d; a client writes every 20 ms to primary.demo.%s", before.Holder, victim.name, before.Epoch, demoZone)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(3 * time.Second):
	}
	if d.opened.Load() { // or no eye could follow
		victim.bmc.SetDelay(2 * time.Second)
		d.say("since you are looking, the BMC of %s takes 2 s to switch", victim.name)
	}
	d.say("everything on %s dies; its lease has up to %d s left; its BMC still says On", victim.name, ttl)
	cut := time.Now()
	victim.cut()
	if err := d.until(ctx, 60*time.Second, "another member accepts writes", func(context.Context) error { return d.writing(before.Holder) }); err != nil {
		return err
	}
	d.say("the client writes again")
	return d.verdict(ctx, before, victim, cut)
}

// hostOf returns the host of a member, or nil.
func (d *demo) hostOf(member string) *machine {
	if i := slices.IndexFunc(d.hosts, func(h *machine) bool { return h.member.name == member }); i >= 0 {
		return d.hosts[i]
	}
	return nil
}

// verdict prints the timeline and says whether the outcome is right.
func (d *demo) verdict(ctx context.Context, before *httpapi.ClusterView, victim *machine, cut time.Time) error {
	after, err := d.cluster(ctx)
	if err != nil {
		return err
	}
	var run *cluster.Run
	err = d.until(ctx, 15*time.Second, "the history says how long the outage was", func(ctx context.Context) error {
		run, err = d.failover(ctx)
		return err
	})
	if err != nil {
		return err
	}
	fmt.Fprintln(d.opts.Out)
	if err := report.Timeline(d.opts.Out, run, "demo"); err != nil {
		return err
	}
	fmt.Fprintln(d.opts.Out)
	addr := ""
	if h := d.hostOf(after.Holder); h != nil {
		addr = h.member.addr
	}
	var faults []error
	fault := func(format string, args ...any) { faults = append(faults, fmt.Errorf(format, args...)) }
	for _, n := range d.nodes {
		// A follower learns of an entry with the next heartbeat, so ask until it has.
		err := d.until(ctx, 10*time.Second, "DNS on "+n.Name+" names the holder", func(ctx context.Context) error {
			got, err := lookup(ctx, n.DNS, d.cli.name)
			if err == nil && got != addr {
				err = fmt.Errorf("it says %q, the holder %s is %s", got, after.Holder, addr)
			}
			return err
		})
		if err != nil {
			faults = append(faults, err)
			continue
		}
		fmt.Fprintf(d.opts.Out, "DNS on %s: %s is %s\n", n.Name, d.cli.name, addr)
	}
	_, rows, outages, double := d.cli.seen()
	for _, o := range outages {
		if o.to.Before(cut) {
			continue // of the switchover
		}
		fmt.Fprintf(d.opts.Out, "write outage: %s, from %s to %s (%d rows in all)\n", o.to.Sub(o.from).Round(10*time.Millisecond), o.old, o.new, rows)
	}
	switch {
	case after.Epoch != before.Epoch+1:
		fault("the epoch went from %d to %d", before.Epoch, after.Epoch)
	case after.Holder == before.Holder:
		fault("%s still holds the cluster", after.Holder)
	}
	if after.Release == nil || after.Release.Grade != host.GradeObserved {
		fault("epoch %d did not end with an observed power-off: %+v", before.Epoch, after.Release)
	}
	if state := victim.bmc.Power("1"); state != "Off" {
		fault("the BMC of %s reads %s", victim.name, state)
	}
	if !inOrder(run, "last-write", "suspected", "decided", "proven-off", "released", "granted", "writable") {
		fault("the phases are out of order: %+v", run.Phases)
	}
	if double != "" {
		fault("two members accepted writes at once: %s", double)
	}
	if err := errors.Join(faults...); err != nil {
		return fmt.Errorf("the outcome is WRONG: %w", err)
	}
	fmt.Fprintf(d.opts.Out, "\nRight: %s was proven off before %s was granted epoch %d, and no two members ever accepted writes at once.\n",
		victim.name, after.Holder, after.Epoch)
	return nil
}

// inOrder says whether the phases of a run contain names in this order.
func inOrder(run *cluster.Run, names ...string) bool {
	i := 0
	for _, p := range run.Phases {
		if i < len(names) && p.Name == names[i] {
			i++
		}
	}
	return i == len(names)
}

// stay leaves everything running and says what to try.
func (d *demo) stay(ctx context.Context) error {
	d.say("running; stop it with Ctrl-C. In another terminal:")
	server := "http://" + d.nodes[0].HTTP
	host, port, _ := net.SplitHostPort(d.nodes[0].DNS)
	fmt.Fprintf(d.opts.Out, `
  export QUORATE_SERVER=%s
  bin/witnessctl status
  bin/witnessctl cluster list
  bin/witnessctl cluster explain demo
  bin/witnessctl switchover demo --by me --reason "trying it"
  bin/witnessctl fence reboot db2 --by me --reason "prove its BMC" # until then a failover from there waits for the lease; status says what is left
  bin/witnessctl fence off db2 --by me --reason "trying it"      # refused while db2 has the primary: take another host then
  bin/witnessctl fence on db2 --by me --reason "back again"
  bin/witnessctl drill run there-and-back --by me --reason "trying it"
  bin/witnessctl events
  bin/witnessctl dns show %s
  dig @%s -p %s primary.demo.%s
  curl -s %s/v1/clusters/demo/role/primary

`, "http://"+strings.Join(d.api.servers, ",http://"), demoZone, host, port, demoZone, server)
	fmt.Fprintf(d.opts.Out, troubleHelp, d.url)
	<-ctx.Done()
	return nil
}
