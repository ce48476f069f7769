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

// propagationReport describes one change of a DNS response, and when resolvers fetched the new
// response from any witness.
type propagationReport struct {
	Name      string          `json:"name"`
	Index     uint64          `json:"index"`
	Time      time.Time       `json:"time"`
	TTL       uint32          `json:"ttl"`
	Resolvers []resolverFetch `json:"resolvers"`
	// Late lists the networks that have late resolvers, starting with the network that has the
	// most.
	Late []lateNetwork `json:"late"`
}

// lateNetwork counts the late resolvers in one client network (an IPv4 /24 or an IPv6 /56).
type lateNetwork struct {
	Network netip.Prefix `json:"network"`
	Late    int          `json:"late"`
	Total   int          `json:"of"`
}

// resolverFetch records when a resolver fetched a changed response. A resolver is late if the
// previous TTL had expired more than a second earlier.
type resolverFetch struct {
	api.ResolverFetch
	Witness string `json:"from"` // Witness is the witness that the resolver queried.
	Late    bool   `json:"late"`
}

// showPropagation runs `dns propagation`. It queries every witness, because each knows only the
// resolvers that it has served, and prints the merged result. It fails only if no witness responds.
func (a *app) showPropagation(ctx context.Context, args []string) error {
	var bodies []api.DNSPropagationsBody
	var errs []error
	var failed []string
	for _, server := range a.servers {
		var body api.DNSPropagationsBody
		request := apiCall{method: http.MethodGet, path: "/v1/propagation", isRepeatable: true}
		if err := a.withServer(server).send(ctx, request, &body); err != nil {
			errs = append(errs, err)
			failed = append(failed, server)
			continue
		}
		bodies = append(bodies, body)
	}
	if len(bodies) == 0 {
		return errors.Join(errs...)
	}
	for i, err := range errs {
		// The outer error would say that no witness is reachable, although another witness has
		// responded.
		cause := cmp.Or(errors.Unwrap(err), err)
		cause = cmp.Or(errors.Unwrap(cause), cause) // The next error would repeat the address.
		writeLinesf(a.err, "warning: the results are incomplete, because a witness could not be queried. "+
			"The query to %s failed: %v\n", failed[i], cause)
	}
	changes := mergePropagations(bodies, args)
	return a.print(changes, func(w io.Writer) { writePropagations(w, changes) })
}

// mergePropagations combines the observations of all witnesses for each DNS change, and returns the
// newest change first. If only is not empty, only the changes of the name only[0] are included.
func mergePropagations(bodies []api.DNSPropagationsBody, only []string) []*propagationReport {
	out := []*propagationReport{}
	for _, body := range bodies {
		for _, ch := range body.Changes {
			if len(only) > 0 && !strings.EqualFold(strings.TrimSuffix(only[0], "."), strings.TrimSuffix(ch.Name, ".")) {
				continue
			}
			isSameChange := func(s *propagationReport) bool { return s.Name == ch.Name && s.Index == ch.Index }
			at := slices.IndexFunc(out, isSameChange)
			if at < 0 {
				at = len(out)
				out = append(out, &propagationReport{
					Name:      ch.Name,
					Index:     ch.Index,
					Time:      ch.Time,
					TTL:       ch.TTL,
					Resolvers: []resolverFetch{},
				})
			}
			for _, f := range ch.Resolvers {
				isLate := f.After > float64(ch.TTL)+1
				out[at].Resolvers = append(out[at].Resolvers, resolverFetch{f, body.Node, isLate})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b *propagationReport) int { return int(b.Index) - int(a.Index) })
	for _, s := range out {
		slices.SortFunc(s.Resolvers, func(a, b resolverFetch) int { return cmp.Compare(a.After, b.After) })
		known := map[string]bool{} // A resolver may query several witnesses. Only its earliest fetch counts.
		s.Resolvers = slices.DeleteFunc(s.Resolvers, func(f resolverFetch) bool {
			again := known[f.Resolver]
			known[f.Resolver] = true
			return again
		})
		s.Late = countLateByNetwork(s.Resolvers)
	}
	return out
}

// countLateByNetwork groups resolvers by network, and returns the networks that have late
// resolvers. The network with the most late resolvers comes first.
func countLateByNetwork(resolvers []resolverFetch) []lateNetwork {
	seen := map[netip.Prefix]lateNetwork{}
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
		n.Network = network
		n.Total++
		if f.Late {
			n.Late++
		}
		seen[network] = n
	}
	out := slices.DeleteFunc(slices.Collect(maps.Values(seen)), func(n lateNetwork) bool { return n.Late == 0 })
	slices.SortFunc(out, func(a, b lateNetwork) int {
		if a.Late != b.Late {
			return b.Late - a.Late
		}
		return a.Network.Addr().Compare(b.Network.Addr())
	})
	return out
}

// writePropagations prints each DNS change with the resolvers that fetched it, and marks the late
// ones.
func writePropagations(w io.Writer, changes []*propagationReport) {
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
		resolverCount := formatCount(len(s.Resolvers), "resolver")
		fmt.Fprintf(w, "%s  the records of %s changed (Raft log entry %d).\n  %s fetched the new records. %d of them "+
			"took longer than the old TTL of %d s.\n",
			formatTime(s.Time), strings.TrimSuffix(s.Name, "."), s.Index, resolverCount, late, s.TTL)
		for _, n := range s.Late {
			fmt.Fprintf(w, "  in network %s, %d of %s fetched the new records late\n",
				n.Network, n.Late, formatCount(n.Total, "resolver"))
		}
		for _, f := range s.Resolvers {
			mark := ""
			if f.Late {
				mark = " (late)"
			}
			fmt.Fprintf(w, "  after %5.1f s, resolver %s fetched the new records from witness %s%s\n",
				f.After, f.Resolver, f.Witness, mark)
		}
	}
}
