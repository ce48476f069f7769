package api

import "time"

// Standby is the replication state of the member that would be promoted.
type Standby struct {
	Member   string   `json:"member"`
	Unfit    string   `json:"unfit,omitempty"`
	LagBytes uint64   `json:"lag_bytes"`
	Lag      Duration `json:"lag"`
	Timed    bool     `json:"timed,omitempty" doc:"lag and sync were measured"`
	Sync     bool     `json:"sync,omitempty"`
	Text     string   `json:"text"`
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

// DataLoss is the data that a failover lost. docs/measuring.md explains the fields.
type DataLoss struct {
	Confirmed    int64    `json:"confirmed"`
	Survived     int64    `json:"survived"`
	Transactions int64    `json:"transactions"`
	InDoubt      int64    `json:"in_doubt,omitempty"`
	Time         Duration `json:"time"`
	AtLeast      bool     `json:"at_least,omitempty"`
	AtMost       Duration `json:"at_most,omitempty"`
	Bytes        uint64   `json:"bytes,omitempty"`
	XIDs         uint64   `json:"xids,omitempty"`
}

// PlanForecast is the expected effect of a plan on one cluster.
type PlanForecast struct {
	Cluster  string     `json:"cluster"`
	Expected *Standby   `json:"expected,omitempty"`
	Outages  []Duration `json:"outages,omitempty" doc:"the last three comparable outages, newest first"`
}

// DrillResult is the result of one drill.
type DrillResult struct {
	ID           uint64    `json:"id" doc:"of its execution; of one that was not held, the index of the entry that says so"`
	Drill        string    `json:"drill"`
	Kind         string    `json:"kind"`
	Clusters     []string  `json:"clusters,omitempty"`
	Subject      string    `json:"subject,omitempty" doc:"the spare, the witness or the scratch host"`
	Verdict      string    `json:"verdict" enum:"passed,not-measured,failed,aborted,missed,refused,skipped"`
	Why          string    `json:"why,omitempty"`
	Again        int       `json:"repeats,omitempty" doc:"dry runs before it in the same month that ended alike, and are not kept by themselves"`
	Text         string    `json:"text"`
	Ran          bool      `json:"ran" doc:"false if the drill was missed, refused or skipped"`
	Planned      time.Time `json:"planned,omitzero" doc:"absent if an operator started the drill"`
	Time         time.Time `json:"time"`
	Machine      Duration  `json:"machine,omitempty" doc:"the time spent on automatic steps"`
	People       Duration  `json:"people,omitempty" doc:"the time spent waiting for operators"`
	Measured     bool      `json:"measured,omitempty"`
	RecoveryTime Duration  `json:"recovery_time,omitempty"`
	Counted      bool      `json:"counted,omitempty"`
	LostTime     Duration  `json:"lost_time,omitempty"`
	Lost         int64     `json:"lost,omitempty"`
}

// DrillTrend summarizes the results of a drill.
type DrillTrend struct {
	Verdicts map[string]int `json:"verdicts" doc:"how many ended in each way"`
	Figure   string         `json:"figure" doc:"what the rest is about"`
	Count    int            `json:"count" doc:"of those that have the figure"`
	Median   Duration       `json:"median"`
	Worst    Duration       `json:"worst"`
	Line     string         `json:"line" doc:"the last 24 as a sparkline from 0 to their worst; x did not pass, ? was not measured, and . was not held"`
}

// DrillSummary is the trend of one configured drill.
type DrillSummary struct {
	Drill string     `json:"drill"`
	Kind  string     `json:"kind"`
	Trend DrillTrend `json:"trend"`
}
