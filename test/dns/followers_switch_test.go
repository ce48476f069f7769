//go:build integration

package dns

import "time"

// measureSwitchover publishes a new primary while the old one is still up. For each follower, it
// prints how long after the change the follower last led a client to the old primary.
func (env *followerEnv) measureSwitchover(followers []follower) {
	env.publishCluster(clusterWithPrimary(newPrimaryIP))
	changed := time.Now()
	env.forEachConcurrently(followers, func(f follower) {
		var stayed time.Duration
		pollUntil(followTimeout, func() bool {
			if f.currentServer() == oldPrimaryIP {
				stayed = time.Since(changed)
			}
			return false
		})
		f.printResult(stayed)
	})
}
