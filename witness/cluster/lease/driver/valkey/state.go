package valkey

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"quorate/witness/cluster/lease"
	"quorate/witness/cluster/lease/driver"
	"quorate/witness/words"
)

// state is what a server says of itself. All that is made of it here is pure.
type state struct {
	info    map[string]string // the fields of INFO, and some settings
	mark    mark
	trouble error // what it answers to PING
}

// mark is a key in the data, in which the primary notes its position. A server that starts from its append-only file has its keys,
// but has forgotten its history and its offset; the mark comes back with the keys, and is never further than they are.
// Until a replica follows, it also has the histories from which the primary came: the witnesses may know no later one.
type mark struct {
	By       string         `json:"by,omitempty"` // the member that was promoted
	Position lease.Position `json:"position"`
}

const (
	markKey       = "quorate:position"
	mostHistories = 24 // a report may have 32
)

var historyName = regexp.MustCompile(`^([0-9a-f]{40}|beyond-[0-9a-f]{8}|empty)$`)

// readMark takes nothing that the witnesses would refuse in a report: any client can write to the key.
func readMark(text []byte) (m mark) {
	err := json.Unmarshal(text, &m)
	odd := func(history string) bool { return !historyName.MatchString(history) }
	if err != nil || len(m.Position) > mostHistories+2 || slices.ContainsFunc(words.SortedKeys(m.Position), odd) {
		return mark{}
	}
	return m
}

func (m mark) set() command {
	text, _ := json.Marshal(m) // texts and numbers
	return command{"SET", markKey, text}
}

// point is a place in a stream of replication: master_replid, and bytes.
type point struct {
	history string
	offset  uint64
}

func (st state) number(field string) uint64 {
	n, _ := strconv.ParseUint(st.info[field], 10, 64) // none, or -1, is 0
	return n
}

func (st state) primary() bool { return st.info["role"] == "master" }
func (st state) journal() bool { return st.info["aof_enabled"] == "1" }
func (st state) loading() bool { return st.info["loading"] == "1" }

// counts says whether the offset grows with the writes. It does not before the first replica has come, nor after most restarts.
func (st state) counts() bool { return st.info["repl_backlog_active"] == "1" }

func (st state) empty() bool {
	for field := range st.info {
		if strings.HasPrefix(field, "db") && field != "dbfilename" {
			return false
		}
	}
	return true
}

// live is where the running server is. Data of which nothing was counted is at 1, so that an empty copy lacks it.
func (st state) live() point {
	return point{st.info["master_replid"], max(st.number("master_repl_offset"), 1)}
}

// beyond names what a copy may have after its mark. No other copy has that history, so none is taken to have all that this one has.
func (st state) beyond() string { return fmt.Sprintf("beyond-%.8s", st.info["run_id"]) }

// position is nil while it is not known.
func (st state) position() lease.Position {
	switch {
	case st.loading():
		return nil
	case st.empty() && !st.primary(): // whatever offset a failed copy has left: a true one has the mark
		return lease.Position{"empty": 0}
	}
	at := lease.Position{}
	maps.Copy(at, st.mark.Position)
	maps.DeleteFunc(at, func(_ string, n uint64) bool { return n == 0 })
	if now := st.live(); st.primary() || st.number("master_repl_offset") > 0 || len(at) == 0 {
		at[now.history] = now.offset
	} else {
		at[st.beyond()] = 1
	}
	return at
}

// nextMark returns what a primary should note now, and whether that is worth a write.
func (st state) nextMark() (next mark, due bool) {
	next = mark{By: st.mark.By, Position: st.position()}
	if now := st.live(); len(st.replicas()) > 0 || len(next.Position) > mostHistories {
		next.Position = lease.Position{now.history: now.offset}
	}
	return next, st.journal() || !maps.EqualFunc(next.Position, st.mark.Position, func(_, _ uint64) bool { return true })
}

func (st state) source() string {
	if st.info["master_link_status"] != "up" {
		return ""
	}
	return st.info["master_host"]
}

func (st state) unfit(synchronous bool) string {
	switch {
	case st.loading():
		return "it is loading its data"
	case st.info["master_sync_in_progress"] == "1":
		return "it is receiving a full copy"
	case st.trouble != nil && strings.HasPrefix(st.trouble.Error(), "MISCONF"): // it lives, so this is a reason for a planned move
		return "it cannot save, and refuses writes: see whether its disk is full (MISCONF)"
	case st.info["replica-read-only"] != "yes":
		return "it would take writes as a replica: set replica-read-only yes"
	case synchronous && st.number("min-replicas-max-lag") == 0:
		return "it would never wait for a replica: set min-replicas-max-lag to 2 or more"
	}
	return ""
}

// replica is one that has a whole copy, as its primary sees it.
type replica struct{ offset, lag uint64 } // bytes that it has confirmed, and seconds since then

func (st state) replicas() (online []replica) {
	for i := range st.number("connected_slaves") {
		line := state{info: map[string]string{}}
		for field := range strings.SplitSeq(st.info[fmt.Sprint("slave", i)], ",") {
			key, value, _ := strings.Cut(field, "=")
			line.info[key] = value
		}
		if line.info["state"] == "online" {
			online = append(online, replica{line.number("offset"), line.number("lag")})
		}
	}
	return online
}

// sync tells the state of a primary that had written up to an offset when it began to wait.
func (st state) sync(owed uint64) driver.Sync {
	var near, level bool
	for _, r := range st.replicas() {
		near, level = near || r.lag <= 1 && r.offset > 0, level || r.offset >= owed
	}
	switch good, waits := st.info["min_slaves_good_slaves"]; {
	case !waits && near:
		return driver.Joined
	case !waits:
		return driver.Lonely
	case good == "0":
		return driver.Stuck
	case level:
		return driver.InSync
	}
	return driver.Catching
}

// release is the product, and its version without the last number, as 801 for 8.1.1.
func (st state) release() (product string, version int) {
	product, text := "Redis", st.info["redis_version"] // which Valkey has, too: always 7.2.4
	if own, ok := st.info["valkey_version"]; ok {
		product, text = "Valkey", own
	}
	var major, minor int
	_, _ = fmt.Sscanf(text, "%d.%d", &major, &minor) // what is no version is the oldest
	return product, 100*major + minor
}

// mayFollow refuses a primary whose files it might not read: it would find that out after it has emptied itself.
// Valkey began as Redis 7.2, and their formats have parted since.
func (st state) mayFollow(primary state) error {
	product, version := st.release()
	other, theirs := primary.release()
	if product == other && version >= theirs || product == "Valkey" && other == "Redis" && theirs <= 702 {
		return nil
	}
	return fmt.Errorf("this is %s %d.%d, and the primary is %s %d.%d: to follow could empty it for good; install the primary's release here",
		product, version/100, version%100, other, theirs/100, theirs%100)
}
