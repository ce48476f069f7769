package api

import "time"

// PoolBody is a pool of DNS targets as the witnesses see it.
type PoolBody struct {
	*Pool
	Zone   string `json:"zone"`
	Record string `json:"record" doc:"the name of the pool's record in the zone"`
	// Answered is Chosen, or what when_empty makes of none.
	Answered []string `json:"answered" doc:"the targets in current DNS responses, including unhealthy ones that are returned because no target is healthy"`
}

// PoolsBody are all pools.
type PoolsBody struct {
	Meta
	Now   time.Time  `json:"now" doc:"the current time, for comparison with since and expires; time without a Raft leader does not count"`
	Pools []PoolBody `json:"pools"`
	// Silent witnesses have no say: what they saw last is old.
	Silent []string `json:"unreachable_witnesses,omitempty" doc:"the witnesses that are unreachable; their health check results are ignored"`
}

// PoolOrderBody is what somebody says about a pool.
type PoolOrderBody struct {
	State  string `json:"state" enum:"up,down,primary,prepare,hold,release,clear" doc:"up and down override the health of a target, and primary selects it. prepare lowers the TTL before a change. hold freezes the DNS responses until release. clear removes an override"`
	Target string `json:"target,omitempty" maxLength:"63" doc:"a target of the pool; omit it for prepare, hold and release, and to clear all overrides"`
	For    string `json:"for,omitempty" doc:"how long the override lasts, such as 30m; by default, until it is cleared"`
	By     string `json:"by,omitempty" doc:"the author of the request; an authenticated principal is recorded under its own name"`
	Reason string `json:"reason" doc:"recorded in the audit log"`
	Anyway bool   `json:"force,omitempty" doc:"apply the override even if fewer than min_up healthy targets remain"`
	DryRun bool   `json:"dry_run,omitempty" doc:"show the resulting DNS response without changing anything"`
}

// PoolOrdered answers an order for a pool, or for the names of a cluster.
type PoolOrdered struct {
	Meta
	ID            uint64   `json:"id,omitempty" doc:"the Raft log index of the request"`
	Chosen        []string `json:"chosen,omitempty" doc:"for a dry run: the targets that DNS would return"`
	DryRunSummary string   `json:"dry_run_summary,omitempty" doc:"for a dry run: what DNS would return, and why"`
}

// Preparation is the word of somebody that a cluster will change hands.
type Preparation struct {
	Left   float64 `json:"seconds_left,omitempty" doc:"seconds until the TTL returns to normal; absent if it stays low until it is cleared"`
	By     string  `json:"by"`
	Reason string  `json:"reason"`
}

// PrepareBody is what somebody says about a coming change of a cluster.
type PrepareBody struct {
	State  string `json:"state" enum:"prepare,clear" doc:"prepare lowers the TTL of the cluster's DNS names before a change, and clear restores it"`
	For    string `json:"for,omitempty" doc:"how long the TTL stays low, such as 30m; by default, until it is cleared"`
	By     string `json:"by,omitempty" doc:"the author of the request; an authenticated principal is recorded under its own name"`
	Reason string `json:"reason" doc:"recorded in the audit log"`
}

// Trace tells how this witness answers a DNS question, and why.
type Trace struct {
	Meta
	Question  string      `json:"question"`
	Rcode     string      `json:"rcode"`
	Answer    []string    `json:"answer"`
	Authority []string    `json:"authority"`
	Notice    string      `json:"notice,omitempty" doc:"the extended DNS error in the response (RFC 8914)"`
	View      uint64      `json:"view" doc:"the Raft log index of the last change to a DNS response"`
	Steps     []TraceStep `json:"steps" doc:"one step for each name that was looked up"`
}

// TraceStep is one name on the way to an answer.
type TraceStep struct {
	Name  string `json:"name"`
	Zone  string `json:"zone,omitempty"`
	How   string `json:"source" doc:"where the records of this name come from"`
	Why   string `json:"reason,omitempty" doc:"the decision that produced the records"`
	Entry uint64 `json:"entry,omitempty" doc:"the Raft log index of that decision"`
}

// Spread is one change of a DNS answer and who has fetched the new one from this witness.
type Spread struct {
	Name      string    `json:"name"`
	Index     uint64    `json:"index" doc:"the Raft log index of the change"`
	Time      time.Time `json:"time"`
	TTL       uint32    `json:"ttl" doc:"seconds for which resolvers may cache the previous response"`
	Resolvers []Fetch   `json:"resolvers"`
	More      int       `json:"more,omitempty" doc:"the number of further resolvers that are not listed"`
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
	ID    string  `json:"id" doc:"the key tag"`
	Signs string  `json:"signs" enum:"everything,keys,records" doc:"keys: a key signing key (KSK). records: a zone signing key (ZSK). everything: a combined signing key"`
	DS    string  `json:"ds,omitempty" doc:"the DS record for the parent zone; absent for a zone signing key"`
	Stage string  `json:"stage" enum:"incoming,ready,active,leaving,ending,idle" doc:"ending: DNSSEC is disabled once the parent zone has no DS record. idle: the zone is no longer configured"`
	Rest  float64 `json:"seconds_left,omitempty" doc:"seconds until the key can move to the next stage"`
}

// ZoneKeysBody are the keys of all zones.
type ZoneKeysBody struct {
	Meta
	Keys []ZoneKey `json:"keys"`
}

// ZoneKeyOrder makes a key, says that the parent zone names it, or lets the zone leave DNSSEC.
type ZoneKeyOrder struct {
	ZSK    bool   `json:"zsk,omitempty" doc:"generate a zone signing key"`
	Seen   bool   `json:"ds_published,omitempty" doc:"confirms that the parent zone has the DS record of the newest key. Without ds_published or disable, a new key is generated"`
	Leave  string `json:"disable,omitempty" enum:"start,ds-withdrawn,cancel" doc:"start begins disabling DNSSEC for the zone. ds-withdrawn confirms that the parent zone has no DS record. cancel keeps the zone signed"`
	DSTime string `json:"ds_ttl,omitempty" doc:"how long resolvers may cache the old DS record; default 24h"`
	By     string `json:"by,omitempty" doc:"the author of the request; an authenticated principal is recorded under its own name"`
}
