package api

import "time"

// StandbyLag is the replication state of the member that would be promoted.
type StandbyLag struct {
	Member           string   `json:"member"`
	IneligibleReason string   `json:"ineligible_reason,omitempty"`
	LagBytes         uint64   `json:"lag_bytes"`
	Lag              Duration `json:"lag"`
	Measured         bool     `json:"measured,omitempty" doc:"lag and sync were measured"`
	Sync             bool     `json:"sync,omitempty"`
	Text             string   `json:"text"`
}

// TableSummary is the row count and the checksum of a table.
type TableSummary struct {
	Name     string `json:"name"`
	Rows     int64  `json:"rows"`
	Checksum string `json:"checksum,omitempty"`
}

// Measurement is what a test client observed during a failover or switchover.
type Measurement struct {
	Witness      string          `json:"witness"`
	Method       string          `json:"method"`
	Resolution   Duration        `json:"resolution"`
	RecoveryTime Duration        `json:"recovery_time"`
	Phases       []MeasuredPhase `json:"phases,omitempty"`
	Caveat       string          `json:"caveat,omitempty" doc:"why the recovery time is only a lower bound"`
	Loss         *DataLoss       `json:"loss,omitempty"`
}

// MeasuredPhase is one point in a measured outage.
type MeasuredPhase struct {
	Name string   `json:"name"`
	At   Duration `json:"at" doc:"the time since the last acknowledged write"`
}

// DataLoss is the data that a failover lost. docs/guides/measuring.md explains the fields.
type DataLoss struct {
	Confirmed    int64    `json:"confirmed"`
	Survived     int64    `json:"survived"`
	Transactions int64    `json:"transactions"`
	InDoubt      int64    `json:"in_doubt,omitempty"`
	Time         Duration `json:"time"`
	IsLowerBound bool     `json:"at_least,omitempty"`
	UpperBound   Duration `json:"at_most,omitempty"`
	Bytes        uint64   `json:"bytes,omitempty"`
	XIDs         uint64   `json:"xids,omitempty"`
}

// PlanForecast is the expected effect of a plan on one cluster.
type PlanForecast struct {
	Cluster   string      `json:"cluster"`
	TargetLag *StandbyLag `json:"expected,omitempty"`
	Outages   []Duration  `json:"outages,omitempty" doc:"the last three comparable outages, newest first"`
}

// DrillResult is the result of one drill.
type DrillResult struct {
	ID               uint64    `json:"id" doc:"the ID of the drill's execution; if the drill did not run, the Raft log index of this result"`
	Drill            string    `json:"drill"`
	Kind             string    `json:"kind"`
	Clusters         []string  `json:"clusters,omitempty"`
	Subject          string    `json:"subject,omitempty" doc:"the replica's host, the witness or the scratch host that the drill used"`
	Outcome          string    `json:"verdict" enum:"passed,not-measured,failed,aborted,missed,refused,skipped"`
	Reason           string    `json:"reason,omitempty"`
	Repeats          int       `json:"repeats,omitempty" doc:"the number of earlier dry runs in the same month that had the same result and are not stored separately"`
	Text             string    `json:"text"`
	Ran              bool      `json:"ran" doc:"false if the drill was missed, refused or skipped"`
	ScheduledAt      time.Time `json:"planned,omitzero" doc:"absent if an operator started the drill"`
	Time             time.Time `json:"time"`
	AutomaticTime    Duration  `json:"automatic_time,omitempty" doc:"the time spent on automatic steps"`
	ManualTime       Duration  `json:"manual_time,omitempty" doc:"the time spent waiting for operators"`
	Measured         bool      `json:"measured,omitempty"`
	RecoveryTime     Duration  `json:"recovery_time,omitempty"`
	LossMeasured     bool      `json:"loss_measured,omitempty"`
	LostTime         Duration  `json:"lost_time,omitempty"`
	LostTransactions int64     `json:"lost_transactions,omitempty"`
}

// DrillTrend summarizes the results of a drill.
type DrillTrend struct {
	Outcomes  map[string]int `json:"verdicts" doc:"the number of drills with each verdict"`
	Metric    string         `json:"metric" doc:"the measurement that count, median, worst and sparkline refer to"`
	Count     int            `json:"count" doc:"the number of drills that have this measurement"`
	Median    Duration       `json:"median"`
	Worst     Duration       `json:"worst"`
	Sparkline string         `json:"sparkline" doc:"the last 24 results, scaled from 0 to the worst; x means did not pass, ? means not measured, and . means did not run"`
}

// DrillSummary is the trend of one configured drill.
type DrillSummary struct {
	Drill string     `json:"drill"`
	Kind  string     `json:"kind"`
	Trend DrillTrend `json:"trend"`
}
