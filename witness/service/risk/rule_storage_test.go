package risk_test

import (
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/service/risk"
)

func TestStoragePlacement(t *testing.T) {
	f := newFixture(t, `
hosts: [{name: near, site: north, addresses: [10.0.0.8]}, {name: far, site: west, addresses: [10.0.0.9]}]
checks: [{name: files, driver: gluster, settings: {hosts: "o1,o2"}}]
third_parties: [{name: files, kind: storage, check: files}]
services: [{name: shop, tier: gold, depends_on: [cluster:orders, third-party:files]}]`)
	for _, c := range []struct{ arbiter, state, want string }{
		{"far", "healthy", ""},
		{"near", "healthy", "storage-quorum/files/site:north[shop]"},
		{"unconfigured", "healthy", "?storage-quorum/files[shop]"},
		{"far", "unknown", "?storage-quorum/files[shop]"},
		{"far", "down", "degraded-storage/third-party:files[shop] ?storage-quorum/files[shop]"},
	} {
		group := api.StorageGroup{Quorum: 2}
		for _, address := range []string{"o1", "o2", c.arbiter} {
			group.Members = append(group.Members, api.StorageMember{Address: address, Up: true, Votes: 1})
		}
		status := api.StorageStatus{State: c.state, Layout: api.StorageLayout{Groups: []api.StorageGroup{group}}}
		sources := f.sources()
		sources.StorageStatus = func(string) api.StorageStatus { return status }
		report := must.Get(risk.Analyze(t.Context(), f.node.View(), sources))(t).Report(risk.Filter{})
		must.Equal(t, formatReport(t, report), c.want, c)
	}
}
