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

// testLocalMachine checks whether this machine has followed the primary, which the witnesses cannot
// observe. It returns two reports. The first is about the name lookup of the C library. The second
// lists the connections to other members that stay open for the whole duration watch.
func (a *app) testLocalMachine(
	ctx context.Context, answer authoritativeAnswer, watch time.Duration,
) ([]resolverReport, error) {
	if answer.cluster == "" {
		return nil, fmt.Errorf("--local works only with the DNS name of a cluster's primary. Use "+
			"primary.CLUSTER.ZONE or a CNAME for that name, instead of %s",
			answer.name)
	}
	endpoints, err := a.nonPrimaryEndpoints(ctx, answer)
	if err != nil {
		return nil, err
	}
	before, err := listConnections(ctx, endpoints)
	if err != nil {
		return nil, err
	}
	// This first lookup fills an empty cache, and can make a stale cache start a refresh.
	testLocalLookup(ctx, answer)
	retry.Sleep(ctx, watch)
	after, err := listConnections(ctx, endpoints)
	stayed := slices.DeleteFunc(after, func(c string) bool { return !slices.Contains(before, c) })
	connections := resolverReport{
		Resolver:  "local connections",
		HonorsTTL: len(stayed) == 0,
		Result: fmt.Sprintf("passed. No connection to a replica or former primary stayed open during the test. "+
			"Checked addresses: %s", cmp.Or(strings.Join(mapSlice(endpoints, netip.AddrPort.String), ", "), "none")),
		Stale: stayed,
	}
	if len(stayed) > 0 {
		list := strings.Join(stayed, "\n  ")
		connections.Result = fmt.Sprintf("%s to a replica or former primary stayed open during the test:\n  %s",
			formatCount(len(stayed), "connection"), list)
	}
	return []resolverReport{testLocalLookup(ctx, answer), connections}, err
}

// nonPrimaryEndpoints returns the IP addresses and ports of the cluster's members, except for the
// addresses that the primary's DNS name returns.
func (a *app) nonPrimaryEndpoints(
	ctx context.Context, answer authoritativeAnswer,
) (endpoints []netip.AddrPort, err error) {
	var cluster adminapi.ClusterBody
	var fences adminapi.FencesBody // fences also has the addresses of fenced hosts, which DNS omits.
	if err := a.get(ctx, apiPath("clusters", answer.cluster), nil, &cluster); err != nil {
		return nil, err
	}
	if err := a.get(ctx, "/v1/fences", nil, &fences); err != nil {
		return nil, err
	}
	for _, m := range cluster.Cluster.Policy.Members {
		m.Port = cmp.Or(m.Port, witness.Traits(&cluster.Cluster.Policy).DefaultPort)
		at := slices.IndexFunc(fences.Hosts, func(h adminapi.HostView) bool { return h.Name == m.Host })
		if m.Port == 0 || at < 0 {
			return nil, fmt.Errorf("cannot check connections to member %s of cluster %s. Its host or port is "+
				"unknown. Configure the member's host and port",
				m.Name, answer.cluster)
		}
		for _, text := range fences.Hosts[at].Addresses {
			if addr, err := netip.ParseAddr(text); err == nil && !slices.Contains(answer.addrs, addr.String()) {
				endpoints = append(endpoints, netip.AddrPortFrom(addr, m.Port))
			}
		}
	}
	return endpoints, nil
}

// testLocalLookup resolves the name as applications on this machine do, and reports any stale
// address. It runs getent, because this program does not use the C library and would bypass nscd.
func testLocalLookup(ctx context.Context, answer authoritativeAnswer) resolverReport {
	r := resolverReport{Resolver: "local lookup"}
	out, err := exec.CommandContext(ctx, "getent", "ahosts", answer.name).Output()
	var returned []string
	for line := range strings.Lines(string(out)) {
		if addr, _, _ := strings.Cut(line, " "); !slices.Contains(returned, addr) {
			returned = append(returned, addr)
		}
	}
	// The stale addresses are those that the witnesses do not return for the name.
	r.Stale = answer.filterStale(slices.Clone(returned))
	switch {
	case errors.As(err, new(*exec.ExitError)):
		r.Result = "returns no address"
	case err != nil:
		r.Result = fmt.Sprintf("could not be tested: %v", err)
	case len(r.Stale) > 0:
		r.Result = answer.describeStale(r.Stale) + ". Check /etc/hosts, nscd and the resolvers in /etc/resolv.conf"
	default:
		r.HonorsTTL = true
		r.Result = "returns " + strings.Join(returned, ", ")
	}
	return r
}

// listConnections returns the established TCP connections of this machine that have one of the
// endpoints on either side. It runs ss.
func listConnections(ctx context.Context, endpoints []netip.AddrPort) ([]string, error) {
	out, err := exec.CommandContext(ctx, "ss", "-Htnp", "state", "established").Output()
	if err != nil {
		return nil, fmt.Errorf("cannot list the connections of this machine. "+
			"--local requires Linux and the ss command from iproute2. Cause: %w", err)
	}
	return parseConnections(string(out), endpoints), nil
}

// parseConnections parses the output of `ss -Htnp state established`, and returns the connections
// that involve one of the endpoints, sorted. Each has the form "CLIENT to SERVER". An outgoing
// connection is followed by "(PROGRAM)" if the program is known.
func parseConnections(listing string, endpoints []netip.AddrPort) (found []string) {
	isEndpoint := func(text string) bool {
		end, _ := netip.ParseAddrPort(text)
		return slices.Contains(endpoints, netip.AddrPortFrom(end.Addr().Unmap(), end.Port()))
	}
	for line := range strings.Lines(listing) {
		fields := strings.Fields(line)
		if len(fields) < 4 {
			continue
		}
		local, peer := fields[2], fields[3]
		switch {
		case isEndpoint(local):
			found = append(found, peer+" to "+local)
		case isEndpoint(peer):
			program := ""
			if quoted := strings.Split(line, `"`); len(quoted) > 2 {
				program = " (" + quoted[1] + ")"
			}
			found = append(found, local+" to "+peer+program)
		}
	}
	slices.Sort(found)
	return found
}
