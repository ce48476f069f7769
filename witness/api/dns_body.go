package api

import "time"

// PoolBody is a pool of DNS targets as the witnesses see it.
type PoolBody struct {
	*Pool
	Zone   string `json:"zone"`
	Record string `json:"record" doc:"its name in the zone"`
	// Answered is Chosen, or what when_empty makes of none.
	Answered []string `json:"answered" doc:"targets that are answered now, be it because no other one is healthy"`
}

// PoolsBody are all pools.
type PoolsBody struct {
	Meta
	Now   time.Time  `json:"now" doc:"the current time, for comparison with since and expires; time without a Raft leader does not count"`
	Pools []PoolBody `json:"pools"`
	// Silent witnesses have no say: what they saw last is old.
	Silent []string `json:"silent,omitempty" doc:"witnesses that are not heard from, and whose probe results do not count"`
}

// PoolOrderBody is what somebody says about a pool.
type PoolOrderBody struct {
	State  string `json:"state" enum:"up,down,primary,prepare,hold,release,clear" doc:"prepare lowers the TTL ahead of a change, hold keeps what is answered until release, clear takes back what was said"`
	Target string `json:"target,omitempty" maxLength:"63" doc:"of the pool; none for prepare, hold and release, and to clear everything"`
	For    string `json:"for,omitempty" doc:"how long it holds, such as 30m; without it, until it is taken back"`
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason string `json:"reason" doc:"why, for the record"`
	Anyway bool   `json:"anyway,omitempty" doc:"fewer healthy targets than min_up may be left"`
	DryRun bool   `json:"dry_run,omitempty" doc:"say what would be answered, and change nothing"`
}

// PoolOrdered answers an order for a pool, or for the names of a cluster.
type PoolOrdered struct {
	Meta
	ID            uint64   `json:"id,omitempty" doc:"log index of the order"`
	Chosen        []string `json:"chosen,omitempty" doc:"of a dry run: the targets that would be answered"`
	DryRunSummary string   `json:"dry_run_summary,omitempty" doc:"of a dry run: what would be answered, and why"`
}

// Preparation is the word of somebody that a cluster will change hands.
type Preparation struct {
	Left   float64 `json:"left,omitempty" doc:"seconds that it holds; none = until it is taken back"`
	By     string  `json:"by"`
	Reason string  `json:"reason"`
}

// PrepareBody is what somebody says about a coming change of a cluster.
type PrepareBody struct {
	State  string `json:"state" enum:"prepare,clear" doc:"prepare lowers the TTL of its names ahead of a change, clear takes that back"`
	For    string `json:"for,omitempty" doc:"how long it holds, such as 30m; without it, until it is taken back"`
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason string `json:"reason" doc:"why, for the record"`
}

// Trace tells how this witness answers a DNS question, and why.
type Trace struct {
	Meta
	Question  string      `json:"question"`
	Rcode     string      `json:"rcode"`
	Answer    []string    `json:"answer"`
	Authority []string    `json:"authority"`
	Notice    string      `json:"notice,omitempty" doc:"extended error that the answer carries (RFC 8914)"`
	View      uint64      `json:"view" doc:"log index of the last change of an answer"`
	Steps     []TraceStep `json:"steps" doc:"one for each name on the way"`
}

// TraceStep is one name on the way to an answer.
type TraceStep struct {
	Name  string `json:"name"`
	Zone  string `json:"zone,omitempty"`
	How   string `json:"how" doc:"where its records come from"`
	Why   string `json:"why,omitempty" doc:"the decision behind them"`
	Entry uint64 `json:"entry,omitempty" doc:"log index of that decision"`
}

// Spread is one change of a DNS answer and who has fetched the new one from this witness.
type Spread struct {
	Name      string    `json:"name"`
	Index     uint64    `json:"index" doc:"log index of the change"`
	Time      time.Time `json:"time"`
	TTL       uint32    `json:"ttl" doc:"seconds for which resolvers may keep the answer before"`
	Resolvers []Fetch   `json:"resolvers"`
	More      int       `json:"more,omitempty" doc:"resolvers that there was no room for"`
}

// Fetch is the first question of a resolver after a change.
type Fetch struct {
	Resolver string  `json:"resolver"`
	After    float64 `json:"after" doc:"seconds after the change"`
}

// SpreadsBody are the latest changes, newest first.
type SpreadsBody struct {
	Meta
	Changes []Spread `json:"changes"`
}

// ZoneKey is a key of a DNS zone without its private half.
type ZoneKey struct {
	Zone  string  `json:"zone"`
	ID    string  `json:"id" doc:"key tag"`
	Signs string  `json:"signs" enum:"everything,keys,records" doc:"keys: a key signing key; records: a zone signing key"`
	DS    string  `json:"ds,omitempty" doc:"record for the parent zone; a zone signing key has none"`
	Stage string  `json:"stage" enum:"incoming,ready,active,leaving,ending,idle" doc:"ending: the zone leaves DNSSEC when its parent has no DS record any more; idle: the zone is declared no more"`
	Rest  float64 `json:"rest,omitempty" doc:"seconds before it can go on to the next stage"`
}

// ZoneKeysBody are the keys of all zones.
type ZoneKeysBody struct {
	Meta
	Keys []ZoneKey `json:"keys"`
}

// ZoneKeyOrder makes a key, says that the parent zone names it, or lets the zone leave DNSSEC.
type ZoneKeyOrder struct {
	ZSK    bool   `json:"zsk,omitempty" doc:"the new key is a zone signing key"`
	Seen   bool   `json:"seen,omitempty" doc:"the DS record of the newest key stands in the parent zone; without it, a new key is made"`
	Leave  string `json:"leave,omitempty" enum:"begin,ds-gone,back" doc:"the zone shall be signed no more: begin; the parent zone has no DS record for it any more; it stays signed after all"`
	DSTime string `json:"ds_ttl,omitempty" doc:"how long resolvers may keep the old DS record; default 24h"`
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
}
