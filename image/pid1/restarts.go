//go:build linux

package pid1

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/retry"
)

// restartsFile counts how often in a row the machine was started again for its witness.
// It is written right before such a start, and by no other. A disk that hangs does not take
// it: then nothing is counted, and the next start comes as soon as this one.
const restartsFile = dataDir + "/restarts"

// longestWait is what the patience grows to. A fault that many starts have not healed needs
// a person, or a new version; until then a machine that is left alone at least answers.
const longestWait = 4 * time.Hour

// longer is the patience with a witness after so many starts that did not help: twice as
// long after each.
func longer(patience time.Duration, starts int) time.Duration {
	for ; starts > 0 && patience < longestWait; starts-- {
		patience = retry.Backoff(patience, longestWait)
	}
	return patience
}

// limit is how long the witness may be unwell now.
func (g *guard) limit() time.Duration {
	patience := time.Duration(g.patience.Load()) * time.Second
	return longer(cmp.Or(patience, stuck), int(g.restarts.Load()))
}

// recallRestarts learns what the starts before this one have brought.
func (g *guard) recallRestarts(file, news string) {
	raw, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	n, nerr := strconv.Atoi(strings.TrimSpace(string(raw)))
	if err = errors.Join(err, nerr); err != nil || n < 1 {
		say("cannot read the count of automatic reboots: %v", err)
		return
	}
	g.restarts.Store(int64(n))
	sayFault("cannot pass the count of automatic reboots to the witness", os.WriteFile(news, raw, 0o644)) // the witness tells it to the others
}

// sayRestarts tells whoever looks at the console why nothing happens for so long.
func (g *guard) sayRestarts() {
	if n := g.restarts.Load(); n > 0 {
		say("this machine rebooted because the witness was unhealthy (%d in a row). The timeout before the next reboot is %s", n, g.limit())
	}
}

// countRestart notes that the watchdog is about to start the machine.
func (g *guard) countRestart(file string) {
	g.counted.Store(true)
	sayFault("cannot update the count of automatic reboots", write(file, fmt.Appendln(nil, g.restarts.Load()+1)))
}

// calm forgets the starts that did not help when the witness was well, without a break, for
// as long as it may be unwell. So a fault that comes back soon after each start does not
// keep it away for most of the time.
func (g *guard) calm(file, news string) {
	now := g.now()
	if last := g.well.Swap(now); g.since == 0 || now-last > int64(silence/time.Second) {
		g.since = now
	}
	if g.restarts.Load() == 0 && !g.counted.Load() || now-g.since < int64(g.limit()/time.Second) {
		return
	}
	for _, name := range []string{file, news} {
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			say("cannot reset the count of automatic reboots: %v", err)
		}
	}
	g.restarts.Store(0)
	g.counted.Store(false)
	say("the witness is stable again. The timeout before an automatic reboot is back to %s", g.limit())
}

// restartsNews is where the witness finds the number.
const restartsNews = "/" + hw.RestartsFile
