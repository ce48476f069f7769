package api

import "time"

// StandbyLag is the replication state of the member that would be promoted.
type StandbyLag struct {
	Member string `json:"member"`
	// IneligibleReason explains why the member must not be promoted. If it is set, no lag is
	// reported.
	IneligibleReason string `json:"ineligible_reason,omitempty"`
	// LagBytes is the replication lag in bytes.
	LagBytes uint64 `json:"lag_bytes"`
	// Lag is an upper bound for the time span of the writes that the member lacks.
	Lag      Duration `json:"lag"`
	Measured bool     `json:"measured,omitempty" doc:"true if the fields 'lag' and 'sync' contain measured values"`
	// Sync is true if the primary acknowledges no commit before the member has it.
	Sync bool `json:"sync,omitempty"`
	// Text describes the lag for operators.
	Text string `json:"text"`
}

// TableSummary is the row count and the checksum of a table.
type TableSummary struct {
	Name     string `json:"name"`
	Rows     int64  `json:"rows"`
	Checksum string `json:"checksum,omitempty"`
}

// Measurement is what a test client observed during a failover or switchover.
type Measurement struct {
	// Witness is the witness that ran the test client.
	Witness string `json:"witness"`
	// Method describes the measurement in one sentence.
	Method string `json:"method"`
	// Resolution is the interval between two attempts of the client.
	Resolution Duration `json:"resolution"`
	// RecoveryTime is the time from the last acknowledged write until writes succeeded again
	// without interruption.
	RecoveryTime Duration        `json:"recovery_time"`
	Phases       []MeasuredPhase `json:"phases,omitempty"`
	Caveat       string          `json:"caveat,omitempty" doc:"why the real recovery time may be longer than the measured time"`
	// Loss is nil if the client did not write.
	Loss *DataLoss `json:"loss,omitempty"`
}

// MeasuredPhase is one point in a measured outage.
type MeasuredPhase struct {
	Name string   `json:"name"`
	At   Duration `json:"at" doc:"the time from the start of the outage (the last acknowledged write) until this phase"`
}

// DataLoss is the data that a failover lost, as measured by a test client that writes numbered
// transactions. See docs/guides/measuring.md.
type DataLoss struct {
	// Confirmed is the number of the last transaction that the old primary acknowledged.
	Confirmed int64 `json:"confirmed"`
	// Survived is the number of the last transaction that the new primary has.
	Survived int64 `json:"survived"`
	// Transactions counts the acknowledged transactions that were lost.
	Transactions int64 `json:"transactions"`
	// InDoubt counts the transactions that got no response. They count as neither acknowledged nor
	// lost.
	InDoubt int64 `json:"in_doubt,omitempty"`
	// Time is the time span of the lost writes.
	Time Duration `json:"time"`
	// IsLowerBound is true if the old primary may have served other clients after the test client
	// last reached it. Time is then only a lower bound.
	IsLowerBound bool `json:"at_least,omitempty"`
	// UpperBound accompanies a lower bound. It is the time from the last surviving write until the
	// old primary was off, or 0 if that is unknown.
	UpperBound Duration `json:"at_most,omitempty"`
	// Bytes is a lower bound for the lost WAL of all clients.
	Bytes uint64 `json:"bytes,omitempty"`
	// XIDs is a lower bound for the lost transaction IDs of all clients. Each transaction or
	// savepoint that writes uses one ID.
	XIDs uint64 `json:"xids,omitempty"`
}

// PlanForecast is the expected effect of a plan on one cluster.
type PlanForecast struct {
	Cluster string `json:"cluster"`
	// TargetLag is the replication lag of the member that would be promoted.
	TargetLag *StandbyLag `json:"expected,omitempty"`
	Outages   []Duration  `json:"outages,omitempty" doc:"the cluster's downtime in up to three earlier events of the same type (failover or switchover), newest first"`
}

// DrillResult is the result of one drill, which is a scheduled or manual test of recovery.
type DrillResult struct {
	ID uint64 `json:"id" doc:"the ID of this drill result. If the drill ran, this is also its execution ID"`
	// Drill is the name of the drill in the configuration.
	Drill string `json:"drill"`
	// Kind is the type of the drill, such as dry-run, switchover or fence-test.
	Kind     string   `json:"kind"`
	Clusters []string `json:"clusters,omitempty"`
	Subject  string   `json:"subject,omitempty" doc:"the machine that the drill used: a replica's host, a witness, or the host for a restore test"`
	Outcome  string   `json:"verdict" enum:"passed,not-measured,failed,aborted,missed,refused,skipped"`
	// Reason explains Outcome.
	Reason  string `json:"reason,omitempty"`
	Repeats int    `json:"repeats,omitempty" doc:"the number of earlier dry runs that were merged into this entry. Dry runs are merged if they have the same result in the same month"`
	// Text describes the result for operators.
	Text        string    `json:"text"`
	Ran         bool      `json:"ran" doc:"true if the drill ran; false if it was missed, refused or skipped"`
	ScheduledAt time.Time `json:"planned,omitzero" doc:"the time for which the drill was scheduled; absent if an operator started the drill"`
	// Time is when the drill started or was abandoned.
	Time          time.Time `json:"time"`
	AutomaticTime Duration  `json:"automatic_time,omitempty" doc:"the time spent on automatic steps"`
	ManualTime    Duration  `json:"manual_time,omitempty" doc:"the time spent waiting for operators"`
	// Measured is true if a test client observed a move. Otherwise the remaining fields have no
	// meaning.
	Measured bool `json:"measured,omitempty"`
	// RecoveryTime is the longest outage among the moves of the drill.
	RecoveryTime Duration `json:"recovery_time,omitempty"`
	// LossMeasured is true if the test client wrote during every move, or if it observed a loss.
	LossMeasured bool `json:"loss_measured,omitempty"`
	// LostTime is the time span of the lost writes.
	LostTime Duration `json:"lost_time,omitempty"`
	// LostTransactions counts the acknowledged transactions that were lost.
	LostTransactions int64 `json:"lost_transactions,omitempty"`
}

// DrillTrend summarizes the results of a drill.
type DrillTrend struct {
	Outcomes map[string]int `json:"verdicts" doc:"the number of drills that ended with each result, such as passed or failed"`
	Metric   string         `json:"metric" doc:"the name of the measurement that is summarized here. The fields 'count', 'median', 'worst' and 'sparkline' describe this measurement"`
	Count    int            `json:"count" doc:"the number of drills that contributed a measurement to this summary"`
	// Median and Worst are the median and the largest value of Metric.
	Median Duration `json:"median"`
	Worst  Duration `json:"worst"`
	// Sparkline shows the last 24 results, scaled from 0 to the worst; x means did not pass, ?
	// means not measured, and . means did not run.
	Sparkline string `json:"sparkline"`
}

// DrillSummary is the trend of one configured drill.
type DrillSummary struct {
	Drill string     `json:"drill"`
	Kind  string     `json:"kind"`
	Trend DrillTrend `json:"trend"`
}
