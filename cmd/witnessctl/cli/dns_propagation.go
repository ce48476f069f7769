package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// spreading is a change of an answer as all witnesses saw it.
type spreading struct {
	Name      string      `json:"name"`
	Index     uint64      `json:"index"`
	Time      time.Time   `json:"time"`
	TTL       uint32      `json:"ttl"`
	Resolvers []fetchedBy `json:"resolvers"`
	Late      []lateIn    `json:"late"` // the networks with late resolvers, most of them first
}

// lateIn is how many resolvers of a client network (/24, /56) were late.
type lateIn struct {
	Network netip.Prefix `json:"network"`
	Late    int          `json:"late"`
	Total   int          `json:"of"`
}

type fetchedBy struct {
	api.ResolverFetch
	Witness string `json:"from"` // the witness that was asked
	Late    bool   `json:"late"`
}

func (a *app) propagation(ctx context.Context, args []string) error {
	var bodies []api.DNSPropagationsBody
	var faults []error
	var failed []string
	for _, server := range a.servers {
		var body api.DNSPropagationsBody
		if err := a.only(server).send(ctx, call{method: http.MethodGet, path: "/v1/propagation", again: true}, &body); err != nil {
			faults, failed = append(faults, err), append(failed, server)
			continue
		}
		bodies = append(bodies, body)
	}
	if len(bodies) == 0 {
		return errors.Join(faults...)
	}
	for i, err := range faults {
		// The outer error would say that no witness is reachable, although another witness has responded.
		cause := cmp.Or(errors.Unwrap(err), err)
		cause = cmp.Or(errors.Unwrap(cause), cause) // The next error would repeat the address.
		fmt.Fprintf(a.err, "warning: the results of the witness at %s are missing, because the query failed: %v\n", failed[i], cause)
	}
	changes := merge(bodies, args)
	return a.print(changes, func(w io.Writer) { writeSpreading(w, changes) })
}

// merge puts what the witnesses saw of the same change together, newest first.
func merge(bodies []api.DNSPropagationsBody, only []string) []*spreading {
	out := []*spreading{}
	for _, body := range bodies {
		for _, ch := range body.Changes {
			if len(only) > 0 && !strings.EqualFold(strings.TrimSuffix(only[0], "."), strings.TrimSuffix(ch.Name, ".")) {
				continue
			}
			at := slices.IndexFunc(out, func(s *spreading) bool { return s.Name == ch.Name && s.Index == ch.Index })
			if at < 0 {
				at = len(out)
				out = append(out, &spreading{Name: ch.Name, Index: ch.Index, Time: ch.Time, TTL: ch.TTL, Resolvers: []fetchedBy{}})
			}
			for _, f := range ch.Resolvers {
				out[at].Resolvers = append(out[at].Resolvers, fetchedBy{f, body.Node, f.After > float64(ch.TTL)+1})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b *spreading) int { return int(b.Index) - int(a.Index) })
	for _, s := range out {
		slices.SortFunc(s.Resolvers, func(a, b fetchedBy) int { return cmp.Compare(a.After, b.After) })
		known := map[string]bool{} // a resolver asks now this witness, now that: the first time counts
		s.Resolvers = slices.DeleteFunc(s.Resolvers, func(f fetchedBy) bool {
			again := known[f.Resolver]
			known[f.Resolver] = true
			return again
		})
		s.Late = lateNetworks(s.Resolvers)
	}
	return out
}

func lateNetworks(resolvers []fetchedBy) []lateIn {
	seen := map[netip.Prefix]lateIn{}
	for _, f := range resolvers {
		addr, err := netip.ParseAddr(f.Resolver)
		if err != nil {
			continue
		}
		bits := 56
		if addr.Is4() {
			bits = 24
		}
		network, _ := addr.Prefix(bits)
		n := seen[network]
		n.Network, n.Total = network, n.Total+1
		if f.Late {
			n.Late++
		}
		seen[network] = n
	}
	out := slices.DeleteFunc(slices.Collect(maps.Values(seen)), func(n lateIn) bool { return n.Late == 0 })
	slices.SortFunc(out, func(a, b lateIn) int {
		return cmp.Or(b.Late-a.Late, a.Network.Addr().Compare(b.Network.Addr()))
	})
	return out
}

func writeSpreading(w io.Writer, changes []*spreading) {
	if len(changes) == 0 {
		fmt.Fprintln(w, "No DNS response has changed recently.")
		return
	}
	for _, s := range changes {
		late := 0
		for _, f := range s.Resolvers {
			if f.Late {
				late++
			}
		}
		fmt.Fprintf(w, "%s  %s changed (Raft log entry %d, previous TTL %d s): fetched by %s, %d of them after the previous TTL had expired (late)\n", when(s.Time), s.Name, s.Index, s.TTL, count(len(s.Resolvers), "resolver"), late)
		for _, n := range s.Late {
			fmt.Fprintf(w, "  late in network %s: %d of %s\n", n.Network, n.Late, count(n.Total, "resolver"))
		}
		for _, f := range s.Resolvers {
			mark := ""
			if f.Late {
				mark = " (late)"
			}
			fmt.Fprintf(w, "  after %5.1f s, resolver %s fetched the response from witness %s%s\n", f.After, f.Resolver, f.Witness, mark)
		}
	}
}
