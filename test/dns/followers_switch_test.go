//go:build integration

package dns

import "time"

// switchOver names another holder while the old one is still up, and reports when each follower last led a client there.
func (l *followLab) switchOver(followers []follower) {
	l.show(holding(newHolder))
	changed := time.Now()
	l.all(followers, func(f follower) {
		var stayed time.Duration
		until(followLimit, func() bool {
			if f.reaches() == oldHolder {
				stayed = time.Since(changed)
			}
			return false
		})
		f.report(stayed)
	})
}
