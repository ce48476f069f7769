package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
)

// testHere judges this machine: the look-up of its C library, and the connections that last as long as it watches. The witnesses
// cannot see either.
func (a *app) testHere(ctx context.Context, own ownAnswer, watch time.Duration) ([]resolverReport, error) {
	if own.cluster == "" {
		return nil, fmt.Errorf("cannot use --local with %s. "+
			"--local requires the DNS name of a cluster's primary (primary.CLUSTER.ZONE), or a CNAME that points to that name", own.name)
	}
	former, err := a.otherMembers(ctx, own)
	if err != nil {
		return nil, err
	}
	before, err := connectionsWith(ctx, former)
	if err != nil {
		return nil, err
	}
	lookUpHere(ctx, own) // a cache that is empty hides nothing, and one that is stale may begin to ask
	retry.Sleep(ctx, watch)
	after, err := connectionsWith(ctx, former)
	stayed := slices.DeleteFunc(after, func(c string) bool { return !slices.Contains(before, c) })
	connections := resolverReport{Resolver: "local connections", HonorsTTL: len(stayed) == 0, Result: fmt.Sprintf("no connection to a member other than the primary stayed open (checked: %v)", former), Stale: stayed}
	if len(stayed) > 0 {
		connections.Result = fmt.Sprintf("%s to a member other than the primary stayed open:\n  %s", count(len(stayed), "connection"), strings.Join(stayed, "\n  "))
	}
	return []resolverReport{lookUpHere(ctx, own), connections}, err
}

// otherMembers returns where the members serve whose addresses the name does not give.
func (a *app) otherMembers(ctx context.Context, own ownAnswer) (ends []netip.AddrPort, err error) {
	var cluster adminapi.ClusterBody
	var fences adminapi.FencesBody // has the addresses of fenced hosts, too, which DNS withholds
	if err := a.get(ctx, path("clusters", own.cluster), nil, &cluster); err != nil {
		return nil, err
	}
	if err := a.get(ctx, "/v1/fences", nil, &fences); err != nil {
		return nil, err
	}
	for _, m := range cluster.Cluster.Policy.Members {
		m.Port = cmp.Or(m.Port, witness.Traits(&cluster.Cluster.Policy).DefaultPort)
		at := slices.IndexFunc(fences.Hosts, func(h adminapi.HostView) bool { return h.Name == m.Host })
		if m.Port == 0 || at < 0 {
			return nil, fmt.Errorf("cannot check connections to member %s of %s. Configure the member's host and port", m.Name, own.cluster)
		}
		for _, text := range fences.Hosts[at].Addresses {
			if addr, err := netip.ParseAddr(text); err == nil && !slices.Contains(own.addrs, addr.String()) {
				ends = append(ends, netip.AddrPortFrom(addr, m.Port))
			}
		}
	}
	return ends, nil
}

// lookUpHere asks by getent: this program has no C library, and would not see nscd.
func lookUpHere(ctx context.Context, own ownAnswer) resolverReport {
	r := resolverReport{Resolver: "local lookup"}
	out, err := exec.CommandContext(ctx, "getent", "ahosts", own.name).Output()
	var gives []string
	for line := range strings.Lines(string(out)) {
		if addr, _, _ := strings.Cut(line, " "); !slices.Contains(gives, addr) {
			gives = append(gives, addr)
		}
	}
	switch r.Stale = own.old(slices.Clone(gives)); {
	case errors.As(err, new(*exec.ExitError)):
		r.Result = "returns no address"
	case err != nil:
		r.Result = fmt.Sprintf("could not be tested: %v", err)
	case len(r.Stale) > 0:
		r.Result = own.stays(r.Stale) + ". Check /etc/hosts, nscd and the resolvers in /etc/resolv.conf"
	default:
		r.HonorsTTL, r.Result = true, "returns "+strings.Join(gives, ", ")
	}
	return r
}

func connectionsWith(ctx context.Context, ends []netip.AddrPort) ([]string, error) {
	out, err := exec.CommandContext(ctx, "ss", "-Htnp", "state", "established").Output()
	if err != nil {
		return nil, fmt.Errorf("cannot list the connections of this machine. --local requires Linux and the ss command from iproute2. Cause: %w", err)
	}
	return connectionsIn(string(out), ends), nil
}

// connectionsIn words those lines of ss that have one of these ends as "CLIENT to SERVER (PROGRAM)".
func connectionsIn(listing string, ends []netip.AddrPort) (found []string) {
	serves := func(text string) bool {
		end, _ := netip.ParseAddrPort(text)
		return slices.Contains(ends, netip.AddrPortFrom(end.Addr().Unmap(), end.Port()))
	}
	for line := range strings.Lines(listing) {
		switch f := strings.Fields(line); {
		case len(f) < 4:
		case serves(f[2]):
			found = append(found, f[3]+" to "+f[2])
		case serves(f[3]):
			program := ""
			if quoted := strings.Split(line, `"`); len(quoted) > 2 {
				program = " (" + quoted[1] + ")"
			}
			found = append(found, f[2]+" to "+f[3]+program)
		}
	}
	slices.Sort(found)
	return found
}
