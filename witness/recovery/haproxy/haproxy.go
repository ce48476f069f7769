// Package haproxy drains the holder of a cluster at HAProxy, and makes that follow the next one at once, by its runtime API.
//
// It only brings forward what HAProxy's own checks would find a little later. So after a drain no server is in a state that
// these would not end by themselves, and a failover without any plan is followed as before. docs/draining.md is the page.
package haproxy

import (
	"context"
	"fmt"
	"slices"
	"time"

	"quorate/fencing"
	"quorate/witness/agenda"
	"quorate/witness/recovery"
	"quorate/witness/recovery/drain"
)

// Driver does the steps check and drain for one or more HAProxies with the same backends.
type Driver struct {
	dial      drain.Dial
	addresses []string
	backends  []string
	wait      time.Duration
}

// Open reads the settings address, backend and wait, and touches nothing. Its error has all their faults.
func Open(dial drain.Dial, settings map[string]string) (*Driver, error) {
	d := &Driver{dial: dial, wait: time.Second}
	var address, backend string
	faults := &fencing.Faults{Driver: recovery.DriverHAProxy}
	faults.Read(settings, fencing.Fields{"address": &address, "backend": &backend, "wait": &d.wait})
	d.addresses, d.backends = drain.Addresses(faults, address), drain.Names(faults, "backend", backend)
	return d, faults.Err()
}

// Do implements [recovery.Driver].
func (d *Driver) Do(ctx context.Context, w recovery.Work) recovery.Outcome {
	do := d.end
	switch {
	case w.Step.Kind == recovery.StepCheck:
		do = d.check
	case w.Step.Kind != recovery.StepDrain:
		return recovery.Outcome{Text: "HAProxy does no step of the kind " + w.Step.Kind}
	case w.Step.Action == recovery.DrainBegin:
		do = d.begin
	}
	return drain.Each(ctx, "HAProxy", d.addresses, func(ctx context.Context, address string) (string, error) {
		a := api{d.dial, address}
		servers, err := a.servers(ctx, d.backends)
		if err != nil {
			return "", err
		}
		return do(ctx, a, w, servers)
	})
}

// whose returns the member that a server is, by its address or else by its name; "" if it is none.
func whose(w recovery.Work, s server) string {
	if member := drain.Whose(w, s.address, s.port); member != "" {
		return member
	}
	if slices.ContainsFunc(w.Members, func(m recovery.Place) bool { return m.Member == s.name }) {
		return s.name
	}
	return ""
}

func of(w recovery.Work, member string, servers []server) []server {
	return slices.DeleteFunc(slices.Clone(servers), func(s server) bool { return member == "" || whose(w, s) != member })
}

func (d *Driver) check(ctx context.Context, a api, w recovery.Work, servers []server) (string, error) {
	level, err := a.ask(ctx, "show cli level")
	if err != nil {
		return "", err
	}
	if level != "admin" {
		return "", drain.Refusal(fmt.Sprintf("its socket has the level %.20q, and takes no orders; give it `level admin`", level))
	}
	for _, s := range servers {
		switch member := whose(w, s); {
		case member == "" || s.agent || s.followsNames:
		case !s.checked:
			return "", drain.Refusal(fmt.Sprintf("nothing tells it whether %s is the primary; give it a check of the role (docs/followers.md)", s))
		case s.maintained && member == w.Target.Member:
			return "", drain.Refusal(fmt.Sprintf("%s is in maintenance, and would get no client; say `set server %[1]s state ready`", s))
		}
	}
	if to := w.Target.Member; to != "" && len(of(w, to, servers)) == 0 && !slices.ContainsFunc(servers, func(s server) bool { return s.followsNames }) {
		return "", drain.Refusal(fmt.Sprintf("no server has the address %s or the name %s; add one", w.Target.Address, to))
	}
	return "can follow", nil
}

// begin gives the holder no new sessions, and those that it has a moment to end. Pools keep theirs, so it does not insist.
func (d *Driver) begin(ctx context.Context, a api, w recovery.Work, servers []server) (string, error) {
	// "drain" would lift a maintenance.
	servers = slices.DeleteFunc(of(w, w.Holder.Member, servers), func(s server) bool { return s.maintained })
	if len(servers) == 0 {
		return "has no server to drain", nil
	}
	for _, s := range servers {
		if err := a.order(ctx, "set server "+s.String()+" state drain"); err != nil {
			return "", err
		}
	}
	for until := time.Now().Add(drain.Patience(w, d.wait)); ; {
		open, err := a.sessions(ctx, servers)
		if err != nil || open == 0 || time.Now().After(until) || !agenda.Sleep(ctx, drain.Look) {
			return fmt.Sprintf("gives %s no new sessions; still open: %d", w.Holder.Member, open), err
		}
	}
}

// end returns an error until the holder alone gets clients: agents and resolvers take their time.
func (d *Driver) end(ctx context.Context, a api, w recovery.Work, servers []server) (string, error) {
	if err := a.order(ctx, follow(w, servers)...); err != nil || w.Holder.Member == "" {
		return "drains no server", err
	}
	servers, err := a.servers(ctx, d.backends)
	if err != nil {
		return "", err
	}
	for _, s := range servers {
		if member := whose(w, s); s.usable && member != "" && member != w.Holder.Member {
			return "", fmt.Errorf("%s still gets clients, though %s is the holder; see what its check or its resolver says", s, w.Holder.Member)
		}
	}
	if !slices.ContainsFunc(of(w, w.Holder.Member, servers), func(s server) bool { return s.usable }) {
		return "", fmt.Errorf("no server of %s gets clients; see `show servers state`", w.Holder.Member)
	}
	return "sends clients to " + w.Holder.Member, nil
}

// follow returns the orders that end a drain. Others go down before the holder comes up, and before their drain is lifted.
func follow(w recovery.Work, servers []server) (orders []string) {
	var then []string
	for _, s := range servers {
		set, member := "set server "+s.String(), whose(w, s)
		holds := member != "" && member == w.Holder.Member
		if w.Holder.Member != "" && member != "" && !holds {
			if s.checked && s.running && !s.followsNames {
				orders = append(orders, set+" health down")
			}
			orders = append(orders, "shutdown sessions server "+s.String())
		}
		// A maintenance is the agent's word for "not the primary". Without an agent it is a person's.
		if s.drained && (member != "" || s.followsNames) || holds && s.maintained && s.agent {
			then = append(then, set+" state ready")
		}
		if holds && s.checked && !s.running {
			then = append(then, set+" health up")
		}
	}
	return append(orders, then...)
}
