// Package pgbouncer holds the clients of PgBouncer back while a cluster moves, by PAUSE and RESUME at its admin console: they
// wait, and see no error. docs/draining.md is the page.
package pgbouncer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"quorate/fencing"
	"quorate/internal/panics"
	"quorate/witness/agenda"
	"quorate/witness/host"
	"quorate/witness/recovery"
	"quorate/witness/recovery/drain"
)

// Driver does the steps check and drain for one or more PgBouncers with the same databases.
type Driver struct {
	login
	addresses, databases []string
	wait, dnsWait        time.Duration
	cut, reload          bool
}

// Open reads the settings of docs/draining.md, and connects to nothing. Its error has all their faults.
func Open(dial drain.Dial, settings map[string]string) (*Driver, error) {
	d := &Driver{login: login{dial: dial}, wait: 5 * time.Second, dnsWait: (host.DefaultTTL + 1) * time.Second}
	var address, database string
	busy := "refuse"
	faults := &fencing.Faults{Driver: recovery.DriverPgBouncer}
	d.read(faults, settings, fencing.Fields{
		"address": &address, "database": &database, "wait": &d.wait, "dns_wait": &d.dnsWait, "busy": &busy, "reload": &d.reload,
	})
	d.addresses, d.databases = drain.Addresses(faults, address), drain.Names(faults, "database", database)
	if d.cut = busy == "cut"; !d.cut && busy != "refuse" {
		faults.Add("busy: is refuse or cut")
	}
	return d, faults.Err()
}

// Do implements [recovery.Driver].
func (d *Driver) Do(ctx context.Context, w recovery.Work) recovery.Outcome {
	do := d.end
	switch {
	case w.Step.Kind == recovery.StepCheck:
		do = d.check
	case w.Step.Kind != recovery.StepDrain:
		return recovery.Outcome{Text: "PgBouncer does no step of the kind " + w.Step.Kind}
	case w.Step.Action == recovery.DrainBegin:
		do = d.begin
	}
	return drain.Each(ctx, "PgBouncer", d.addresses, func(ctx context.Context, address string) (string, error) {
		c, err := d.connect(ctx, address)
		if err != nil {
			return "", err
		}
		defer c.conn.Close()
		return do(ctx, c, w)
	})
}

// show returns the rows of a list whose column names one of the databases.
func (d *Driver) show(ctx context.Context, c *console, list, column string) ([]row, error) {
	rows, err := c.ask(ctx, "SHOW "+list)
	return slices.DeleteFunc(rows, func(r row) bool { return !slices.Contains(d.databases, r[column]) }), err
}

func (d *Driver) check(ctx context.Context, c *console, w recovery.Work) (string, error) {
	// An order that only an admin may give, and that changes nothing.
	if err := d.once(ctx, c.address, "RESUME pgbouncer"); err != nil && strings.Contains(err.Error(), "admin access needed") {
		return "", drain.Refusal("the user " + d.config.User + " may only look; add it to admin_users")
	}
	databases, err := d.show(ctx, c, "DATABASES", "name")
	if err != nil {
		return "", err
	}
	for _, name := range d.databases {
		if !slices.ContainsFunc(databases, func(r row) bool { return r["name"] == name }) {
			return "", drain.Refusal("it has no database " + name + "; name it in [databases], or correct the setting database")
		}
	}
	for _, db := range databases {
		if member := drain.Whose(w, db["host"], db["port"]); member != "" && !d.reload {
			return "", drain.Refusal(fmt.Sprintf("%s has the address of %s, and would stay there; give it the name of the primary, or let a hook write the file and set reload", db["name"], member))
		}
	}
	pools, err := d.show(ctx, c, "POOLS", "database")
	for _, pool := range pools {
		if pool["pool_mode"] == "session" && !d.cut && drain.Patience(w, d.wait) > 0 {
			return "", drain.Refusal(pool["database"] + " pools by session, so a pause waits until each client has left; take pool_mode = transaction, or set busy to cut")
		}
	}
	return "can hold clients back", err
}

// begin sends PAUSE over connections of their own: its answer comes when the last transaction has ended, and it stays in force
// when the connection is dropped. What counts is what the lists say.
func (d *Driver) begin(ctx context.Context, c *console, w recovery.Work) (text string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	answers, asked := make(chan error, len(d.databases)), 0
	defer func() {
		cancel()
		for range asked {
			<-answers
		}
		if err != nil { // nobody moves anything after this, and the witness may not be the leader any more
			err = errors.Join(err, d.resumeAnyway(ctx, c.address))
		}
	}()
	for _, name := range d.databases {
		asked++
		panics.Go(func() {
			answers <- panics.Try(func() error { return d.once(ctx, c.address, "PAUSE "+quoted(name)) })
		})
	}
	patience := drain.Patience(w, d.wait)
	for until := time.Now().Add(patience); agenda.Sleep(ctx, drain.Look/5); {
		select {
		case err := <-answers:
			if asked--; err != nil {
				return "", err
			}
		default:
		}
		databases, err := d.show(ctx, c, "DATABASES", "name")
		if err != nil {
			return "", err
		}
		paused, busy := 0, 0
		for _, db := range databases {
			paused, busy = paused+number(db["paused"]), busy+number(db["current_connections"])
		}
		switch {
		case paused < len(d.databases) && asked == 0:
			return "", errors.New("somebody else has ended the pause")
		case paused < len(d.databases) || busy > 0 && time.Now().Before(until):
		case busy == 0:
			return "holds clients back", nil
		case d.cut || patience == 0:
			return fmt.Sprintf("holds clients back; the move will end the connections that are still busy: %d", busy), nil
		default:
			return "", drain.Refusal(fmt.Sprintf("connections that are still busy after %s: %d (SHOW SERVERS); clients go on as before. Try later, raise wait, or set busy to cut", patience, busy))
		}
	}
	return "", ctx.Err()
}

// resumeAnyway resumes each database, also when ctx has ended or another one cannot be.
func (d *Driver) resumeAnyway(ctx context.Context, address string) (faults error) {
	for _, name := range d.databases {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		if err := d.once(ctx, address, "RESUME "+quoted(name)); err != nil && !strings.Contains(err.Error(), "is not paused") {
			faults = errors.Join(faults, fmt.Errorf("clients may still wait: say RESUME %s at its console (%w)", name, err))
		}
		cancel()
	}
	return faults
}

// end lets clients through, whatever else fails.
func (d *Driver) end(ctx context.Context, c *console, w recovery.Work) (string, error) {
	if w.Holder.Member == "" {
		return "lets clients through", d.resumeAnyway(ctx, c.address)
	}
	if err := errors.Join(d.forget(ctx, c, w), d.resumeAnyway(ctx, c.address)); err != nil {
		return "", err
	}
	for {
		astray, err := d.astray(ctx, c, w)
		if err != nil || astray == "" {
			return "lets clients through to " + w.Holder.Member, err
		}
		for _, name := range d.databases {
			if _, err := c.ask(ctx, "RECONNECT "+quoted(name)); err != nil {
				return "", err
			}
		}
		if !agenda.Sleep(ctx, drain.Look) {
			return "", fmt.Errorf("it still connects to %s; see SHOW DNS_HOSTS, and what its resolver answers", astray)
		}
	}
}

// forget returns when PgBouncer's next look-up will find the holder. No order empties its cache of names, and it asks nobody
// while it is paused: so that, and the cache of its resolver, have to run out.
func (d *Driver) forget(ctx context.Context, c *console, w recovery.Work) error {
	if d.reload {
		if _, err := c.ask(ctx, "RELOAD"); err != nil {
			return err
		}
	}
	databases, err := d.show(ctx, c, "DATABASES", "name")
	if err != nil {
		return err
	}
	names, err := c.ask(ctx, "SHOW DNS_HOSTS")
	var wait time.Duration
	for _, db := range databases {
		if member := drain.Whose(w, db["host"], db["port"]); member != "" && member != w.Holder.Member {
			return drain.Refusal(fmt.Sprintf("%s has the address of %s, and %s is the holder; correct its file, and say RELOAD", db["name"], member, w.Holder.Member))
		}
		for _, name := range names {
			first, _, _ := strings.Cut(name["addrs"], ",")
			address, _, _ := net.SplitHostPort(first)
			if member := drain.Whose(w, address, db["port"]); name["hostname"] == db["host"] && db["paused"] == "1" && member != "" && member != w.Holder.Member {
				wait = max(wait, d.dnsWait, time.Duration(number(name["ttl"])+1)*time.Second) // it rounds down
			}
		}
	}
	agenda.Sleep(ctx, min(wait, w.Left*3/4))
	return err
}

// astray returns a member, not the holder, to which PgBouncer has a connection that it would use again; "" if there is none.
func (d *Driver) astray(ctx context.Context, c *console, w recovery.Work) (string, error) {
	agenda.Sleep(ctx, drain.Look) // those who waited get their connections
	servers, err := d.show(ctx, c, "SERVERS", "database")
	for _, s := range servers {
		if member := drain.Whose(w, s["addr"], s["port"]); member != "" && member != w.Holder.Member && s["close_needed"] != "1" {
			return member, err
		}
	}
	return "", err
}

func quoted(name string) string { return `"` + name + `"` }

func number(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}
