package lease

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

// A lease cluster starts without keys. Only the witnesses write its keys, so an older key would
// pass for a primary or a session that never existed, and no client could delete that key again.

// CheckAdoption refuses a new lease cluster whose prefix has keys that another program may still
// use. Keys that an earlier lease cluster can have left are accepted, and dropLeftoverKeys deletes
// them.
func (Kind) CheckAdoption(s *cluster.Registry, spec *cluster.ClusterSpec) *entry.Error {
	prefix := spec.Prefix()
	for key := range s.KV.WithPrefix(prefix) {
		if rest := key[len(prefix):]; rest != "failover" && !strings.HasPrefix(rest, "members/") {
			return entry.Refusedf("config.leftover-keys",
				"cluster %s cannot be created, because the etcd key %s already exists. "+
					"The witnesses need that key prefix for the new cluster. Choose another name, "+
					"or stop the program that writes the key and run `etcdctl del --prefix %s`",
				spec.Name, textutil.TruncateName(key), prefix)
		}
	}
	return nil
}

// dropLeftoverKeys deletes the keys below the prefix of a new cluster.
func dropLeftoverKeys(tx cluster.Tx, spec *cluster.ClusterSpec) {
	prefix := spec.Prefix()
	all := kv.DeleteRequest{Key: []byte(prefix), RangeEnd: []byte(kv.PrefixEnd(prefix))}
	next, _, _, err := tx.State.KV.Txn(kv.DeleteTxn(all))
	if err != nil {
		panic(fmt.Sprintf("witness: cannot delete the keys below %s: %v", prefix, err))
	}
	tx.State.KV = next
}
