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

// renamed finds clusters that are declared under a new name beside their old one, and takes out of
// faults what is wrong with them if they are two.
func (d *Manifest) renamed(beside *witness.Config, faults api.ConfigErrors) api.ConfigErrors {
	declared, beside := d.Config.Indexed(), beside.Indexed()
	hosts, keys := map[string]string{}, map[string]string{}
	for i := range beside.Clusters {
		c := &beside.Clusters[i]
		if declared.Cluster(c.Name) != nil {
			continue
		}
		if prefix := witness.AllKinds.Prefix(c); prefix != "" {
			keys[prefix] = c.Name
		}
		for _, m := range c.Members {
			hosts[m.Host] = c.Name
		}
	}
	var asked []host.ValidationError
	was := map[string]string{} // path of a cluster → how faults name the old one
	for i := range d.Config.Clusters {
		c := &d.Config.Clusters[i]
		if beside.Cluster(c.Name) != nil {
			continue
		}
		old := keys[witness.AllKinds.Prefix(c)]
		for _, m := range c.Members {
			old = cmp.Or(old, hosts[m.Host])
		}
		if old == "" {
			continue
		}
		path := fmt.Sprintf("clusters[%d]", i)
		was[path] = fmt.Sprintf("cluster %q", old)
		asked = append(asked, host.ValidationError{Path: path + ".name", Msg: fmt.Sprintf(
			"cluster %q has the same hosts or keys as the existing cluster %q. "+
				"If you are renaming the cluster, apply the complete configuration with --prune. "+
				"A rename deletes the old DNS names. Past failovers stay listed under the old cluster name", c.Name, old)})
	}
	faults = slices.DeleteFunc(faults, func(f api.ConfigError) bool {
		old, ok := was[f.Path[:strings.IndexByte(f.Path, ']')+1]]
		return ok && strings.Contains(f.Message, old)
	})
	return append(faults, d.locate(asked, nil)...)
}
