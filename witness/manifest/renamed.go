package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// reportRenamedClusters detects probable attempts to rename a cluster. These are new clusters in
// the manifest that have the etcd key prefix or a host of a cluster in base that the manifest
// omits. A merge would keep both clusters. For each such cluster, the method replaces the errors
// about its conflicts with the old cluster by one error that explains how to rename a cluster.
func (d *Manifest) reportRenamedClusters(base *witness.Config, errs api.ConfigErrors) api.ConfigErrors {
	declared := d.Config.Indexed()
	base = base.Indexed()
	// These maps hold the names of the existing clusters that the manifest omits.
	clusterByHost := map[string]string{}
	clusterByPrefix := map[string]string{}
	for i := range base.Clusters {
		c := &base.Clusters[i]
		if declared.Cluster(c.Name) != nil {
			continue
		}
		if prefix := witness.AllKinds.Prefix(c); prefix != "" {
			clusterByPrefix[prefix] = c.Name
		}
		for _, m := range c.Members {
			clusterByHost[m.Host] = c.Name
		}
	}
	var renameErrors []host.ValidationError
	// oldLabels maps the path of a new cluster to the text by which errors refer to the old
	// cluster.
	oldLabels := map[string]string{}
	for i := range d.Config.Clusters {
		c := &d.Config.Clusters[i]
		if base.Cluster(c.Name) != nil {
			continue
		}
		old := clusterByPrefix[witness.AllKinds.Prefix(c)]
		for _, m := range c.Members {
			old = cmp.Or(old, clusterByHost[m.Host])
		}
		// The kind of a cluster cannot change, so a cluster of another kind is not a rename.
		if old == "" || base.Cluster(old).Kind != c.Kind {
			continue
		}
		path := fmt.Sprintf("clusters[%d]", i)
		oldLabels[path] = fmt.Sprintf("cluster %q", old)
		advice := "give it its own hosts and keys"
		if mayShareHosts := witness.AllKinds.Of(c).Traits().AgentSessions; mayShareHosts {
			advice = "list both clusters in the same file"
		}
		renameErrors = append(renameErrors, host.ValidationError{Path: path + ".name", Msg: fmt.Sprintf(
			"cluster %q has the same hosts or etcd keys as the existing cluster %q. "+
				"If you are adding a second cluster, %s. "+
				"If you are renaming the cluster, apply the complete configuration with --prune. "+
				"After a rename, the old DNS names stop resolving, and past failovers stay listed under the old name",
			c.Name, old, advice)})
	}
	errs = slices.DeleteFunc(errs, func(f api.ConfigError) bool {
		old, ok := oldLabels[f.Path[:strings.IndexByte(f.Path, ']')+1]]
		return ok && strings.Contains(f.Message, old)
	})
	return append(errs, d.locateInFiles(renameErrors, nil)...)
}
