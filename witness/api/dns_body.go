package api

import "time"

// PoolBody is the state of a DNS pool, which is a DNS name that returns its healthy targets.
type PoolBody struct {
	*Pool
	Zone   string `json:"zone"`
	Record string `json:"record" doc:"the name of the pool's record in the zone"`
	// Served equals Pool.Chosen. If no target is chosen, the pool's when_empty setting determines
	// it.
	Served []string `json:"answered" doc:"the targets (servers) that DNS currently returns. If no target is healthy, the list can contain unhealthy targets"`
}

// PoolsBody lists the DNS pools.
type PoolsBody struct {
	Meta
	Now                  time.Time  `json:"now" doc:"the current time according to the witnesses. Compare the fields 'since' and 'expires' with this value, because your own clock may differ"`
	Pools                []PoolBody `json:"pools"`
	UnreachableWitnesses []string   `json:"unreachable_witnesses,omitempty" doc:"the witnesses that are unreachable; their health check results are ignored"`
}

// PoolOverrideRequest sets or clears an operator's override of the health checks of a DNS pool.
type PoolOverrideRequest struct {
	// State is the override to apply. The values up and down override the health of a target, and
	// primary selects it. prepare lowers the TTL before a change. hold freezes the DNS responses
	// until release. clear removes an override.
	State    string `json:"state" enum:"up,down,primary,prepare,hold,release,clear" doc:"the override to apply. 'up' and 'down' override the health of a target (server). 'primary' makes a target the pool's primary. 'prepare' lowers the TTL before a planned change. 'hold' freezes the DNS responses, and 'release' unfreezes them. 'clear' removes an override"`
	Target   string `json:"target,omitempty" maxLength:"63" doc:"the pool target (server) to override. Omit it if the field 'state' is 'prepare', 'hold' or 'release', which apply to the whole pool. If 'state' is 'clear', omit this field to remove the overrides of all targets"`
	Duration string `json:"for,omitempty" doc:"how long the override lasts, such as 30m; by default, until it is cleared"`
	By       string `json:"by,omitempty" doc:"your name, for the audit log. If you are authenticated, your account name is recorded instead"`
	Reason   string `json:"reason" doc:"the reason for the request, which is recorded in the audit log"`
	Force    bool   `json:"force,omitempty" doc:"apply the override even if it leaves fewer healthy targets than the pool's min_up setting requires"`
	DryRun   bool   `json:"dry_run,omitempty" doc:"show the resulting DNS response without changing anything"`
}

// OverrideResponse is the response to a [PoolOverrideRequest] or a [DNSPrepareRequest].
type OverrideResponse struct {
	Meta
	ID            uint64   `json:"id,omitempty" doc:"the Raft log index of the request"`
	Chosen        []string `json:"chosen,omitempty" doc:"for a dry run: the targets that DNS would return"`
	DryRunSummary string   `json:"dry_run_summary,omitempty" doc:"for a dry run: what DNS would return, and why"`
}

// DNSPreparation records that an operator has lowered the TTL of a cluster's DNS names before a
// planned change of the primary.
type DNSPreparation struct {
	SecondsLeft float64 `json:"seconds_left,omitempty" doc:"seconds until the lowered DNS TTL returns to its normal value; absent if the TTL stays low until an operator restores it"`
	By          string  `json:"by"`
	Reason      string  `json:"reason"`
}

// DNSPrepareRequest lowers or restores the TTL of a cluster's DNS names, so that clients follow a
// planned change of the primary sooner.
type DNSPrepareRequest struct {
	State    string `json:"state" enum:"prepare,clear" doc:"the value 'prepare' lowers the TTL of the cluster's DNS names before a planned change. The value 'clear' restores the normal TTL"`
	Duration string `json:"for,omitempty" doc:"how long the TTL stays low, such as 30m; by default, until you send a request with 'state' set to 'clear'"`
	By       string `json:"by,omitempty" doc:"your name, for the audit log. If you are authenticated, your account name is recorded instead"`
	Reason   string `json:"reason" doc:"the reason for the request, which is recorded in the audit log"`
}

// DNSTrace shows how this witness responds to a DNS query, and why.
type DNSTrace struct {
	Meta
	Question string `json:"question"`
	// Rcode is the DNS response code, such as NOERROR.
	Rcode string `json:"rcode"`
	// Answer and Authority have the records of those sections of the DNS response.
	Answer        []string       `json:"answer"`
	Authority     []string       `json:"authority"`
	ExtendedError string         `json:"notice,omitempty" doc:"the extended DNS error in the response (RFC 8914)"`
	DNSIndex      uint64         `json:"view" doc:"the version of the DNS data that produced this response. The version is the Raft log index of the last change to that data"`
	Steps         []DNSTraceStep `json:"steps" doc:"the lookups that produced the response, one for each DNS name"`
}

// DNSTraceStep is the lookup of one name in a [DNSTrace].
type DNSTraceStep struct {
	Name   string `json:"name"`
	Zone   string `json:"zone,omitempty"`
	Source string `json:"source" doc:"where the records of this name come from"`
	Reason string `json:"reason,omitempty" doc:"the reason why the witnesses chose these records"`
	Index  uint64 `json:"entry,omitempty" doc:"the Raft log index of the decision that produced the records"`
}

// DNSPropagation describes one change of a DNS response, and lists the resolvers that have fetched
// the new response from this witness.
type DNSPropagation struct {
	Name  string `json:"name"`
	Index uint64 `json:"index" doc:"the Raft log index of the change"`
	// Time is when the response changed.
	Time      time.Time       `json:"time"`
	TTL       uint32          `json:"ttl" doc:"seconds for which resolvers may cache the previous response"`
	Resolvers []ResolverFetch `json:"resolvers"`
	Omitted   int             `json:"more,omitempty" doc:"the number of resolvers that have fetched the new DNS response but are not listed in 'resolvers'"`
}

// ResolverFetch records a resolver's first query after a change of a DNS response.
type ResolverFetch struct {
	Resolver string  `json:"resolver"`
	After    float64 `json:"after" doc:"seconds from the DNS change until this resolver first queried the name"`
}

// DNSPropagationsBody lists the latest changes of DNS responses, newest first.
type DNSPropagationsBody struct {
	Meta
	Changes []DNSPropagation `json:"changes"`
}

// ZoneKey describes a DNSSEC key of a zone. It does not contain the private key.
type ZoneKey struct {
	Zone string `json:"zone"`
	ID   string `json:"id" doc:"the DNSSEC key tag, which identifies the key"`
	// Signs is what the key signs. keys: a key signing key (KSK). records: a zone signing key
	// (ZSK). everything: a combined signing key.
	Signs string `json:"signs" enum:"everything,keys,records"`
	DS    string `json:"ds,omitempty" doc:"the DS record for the parent zone; absent for a zone signing key"`
	// Stage is the stage of the key in its life cycle. ending: DNSSEC is disabled once the parent
	// zone has no DS record. idle: the zone is no longer configured.
	Stage       string  `json:"stage" enum:"incoming,ready,active,leaving,ending,idle"`
	SecondsLeft float64 `json:"seconds_left,omitempty" doc:"seconds until the DNSSEC key can move to the next stage of its rollover"`
}

// ZoneKeysBody lists the DNSSEC keys of all zones.
type ZoneKeysBody struct {
	Meta
	Keys []ZoneKey `json:"keys"`
}

// ZoneKeyRequest generates a DNSSEC key, confirms that the parent zone has published its DS record,
// or disables DNSSEC for the zone.
type ZoneKeyRequest struct {
	ZSK bool `json:"zsk,omitempty" doc:"set to true to generate a zone signing key (ZSK)"`
	// DSPublished confirms that the parent zone has the DS record of the newest key. Without
	// ds_published or disable, a new key is generated.
	DSPublished bool `json:"ds_published,omitempty"`
	// Disable controls the disabling of DNSSEC. The value start begins disabling DNSSEC for the
	// zone. ds-withdrawn confirms that the parent zone has no DS record. cancel keeps the zone
	// signed.
	Disable string `json:"disable,omitempty" enum:"start,ds-withdrawn,cancel"`
	DSTTL   string `json:"ds_ttl,omitempty" doc:"how long resolvers may cache the old DS record; default 24h"`
	By      string `json:"by,omitempty" doc:"your name, for the audit log. If you are authenticated, your account name is recorded instead"`
}
