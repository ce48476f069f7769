package eligibility

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
)

// versions lists the Patroni versions for which each table has a column.
var versions = []string{"3.0.2", "4.1.4"}

const fork, optime = 50 << 20, 60 << 20

// TestFollowers compares the eligible members with the table, and with the member that a real
// cluster promoted.
func TestFollowers(t *testing.T) {
	for _, row := range readTable(t, "testdata/followers.txt", 10) {
		for i, version := range versions {
			c := buildCluster(version, row[1], row[4+i], map[string]string{"pg1": "", "pg2": row[2], "pg3": row[3]})
			c.LeaderDown = true
			var eligible []string
			for _, name := range []string{"pg2", "pg3"} {
				if err := c.CheckEligible(c.Member(name)); err == nil && !c.Settings.Pause {
					eligible = append(eligible, name)
				} else {
					t.Logf("%s, %s: %s: %v", row[0], version, name, err)
				}
			}
			if got := orDash(eligible); got != row[6+i] {
				t.Errorf("%s, Patroni %s: %s may follow, want %s", row[0], version, got, row[6+i])
			}
			promoted, _, _ := strings.Cut(row[8+i], " ") // A remark may follow the name.
			promotedSomeMember := promoted != "?" && promoted != "-"
			// Patroni promotes a diverged member, which this package deliberately calls ineligible.
			promotedIneligible := promotedSomeMember && !slices.Contains(eligible, promoted) &&
				!strings.Contains(row[2], "forked")
			missedEligible := promoted == "-" && len(eligible) > 0
			if promotedIneligible || missedEligible {
				t.Errorf("%s, Patroni %s: %s may follow, and really %s led",
					row[0], version, orDash(eligible), promoted)
			}
		}
	}
}

// Patroni 3.0.2 ignores a switchover to a standby that it has not made synchronous yet.
func TestSwitchoverWaitsForSynchronousStandby(t *testing.T) {
	var c Cluster
	c.SetKey("config", []byte(`{"synchronous_mode":true}`))
	c.SetKey("leader", []byte("pg1"))
	c.SetKey("members/pg2", []byte(`{"role":"replica","state":"running","version":"3.0.2"}`))
	err := c.CheckSwitchoverEligible(c.Member("pg2"))
	if err == nil || err.Error() != "it is not a synchronous standby yet" {
		t.Errorf("without a /sync key, the obstacle is %v", err)
	}
	c.SetKey("sync", []byte(`{"leader":"pg1","sync_standby":"pg2"}`))
	if err := c.CheckSwitchoverEligible(c.Member("pg2")); err != nil {
		t.Errorf("with pg2 in /sync, the obstacle is %v", err)
	}
}

func TestQuorumCommitWithoutSynchronousStandby(t *testing.T) {
	var c Cluster
	c.SetKey("config", []byte(`{"synchronous_mode":"quorum"}`))
	c.SetKey("leader", []byte("pg1"))
	c.SetKey("sync", []byte(`{"leader":"pg1","quorum":0,"sync_standby":null}`))
	c.SetKey("members/pg2", []byte(`{"role":"replica","state":"running","version":"4.1.4"}`))
	if !c.usesQuorumCommit(c.Member("pg2")) {
		t.Fatal("quorum commit is not in use")
	}
	err := c.CheckEligible(c.Member("pg2"))
	if err == nil || err.Error() != "synchronous_mode is on, and no standby is synchronous" {
		t.Errorf("the obstacle is %v", err)
	}
}

// TestAnswers compares the health checks that each member passes with the table.
func TestAnswers(t *testing.T) {
	for _, row := range readTable(t, "testdata/answers.txt", 9) {
		name, what, _ := strings.Cut(row[2], " ")
		for i, version := range versions {
			members := map[string]string{"pg1": "", "pg2": "", "pg3": ""}
			members[name] = what
			c := buildCluster(version, row[1], row[3+i], members)
			var passing []string
			for _, path := range HealthCheckPaths {
				if c.PassesHealthCheck(c.Member(name), path) {
					passing = append(passing, path)
				}
			}
			want := strings.Fields(row[5+i])
			slices.Sort(passing)
			slices.Sort(want)
			if !slices.Equal(passing, want) {
				t.Errorf("%s, Patroni %s: 200 for %v, want %v", row[0], version, passing, want)
			}
			if seen := row[7+i]; seen != "?" && seen != "yes" {
				t.Errorf("%s, Patroni %s: really %s", row[0], version, seen)
			}
		}
	}
}

// readTable returns the rows of a file whose columns are separated by "|". It skips comments and
// blank lines.
func readTable(t *testing.T, file string, columns int) (rows [][]string) {
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(raw)) {
		if strings.HasPrefix(line, "#") || strings.TrimSpace(line) == "" {
			continue
		}
		row := strings.Split(line, "|")
		for i := range row {
			row[i] = strings.TrimSpace(row[i])
		}
		if len(row) != columns {
			t.Fatalf("%s: %d columns, not %d: %s", file, len(row), columns, line)
		}
		rows = append(rows, row)
	}
	return rows
}

// orDash joins names with spaces, or returns "-" if there are none, as the tables do.
func orDash(names []string) string {
	if len(names) == 0 {
		return "-"
	}
	return strings.Join(names, " ")
}

// buildCluster returns a cluster led by pg1, built from the keys that Patroni would write for one
// row of a table. words is the settings column and syncs is the sync column. members maps each
// member to its column, which lists tags and conditions such as "stopped".
func buildCluster(version, words, syncs string, members map[string]string) *Cluster {
	settings := map[string]any{"ttl": 30, "loop_wait": 10}
	for _, word := range strings.Fields(words) {
		name, v := parseAssignment(word)
		settings[name] = v
	}
	c := &Cluster{}
	set := func(key string, v any) {
		raw, err := json.Marshal(v)
		if err != nil {
			panic(err)
		}
		c.SetKey(key, raw)
	}
	set("config", settings)
	c.SetKey("leader", []byte("pg1"))
	set("status", map[string]any{"optime": optime})
	set("history", []any{[]any{1, fork, "no recovery target specified"}})
	if standbys, quorum, _ := strings.Cut(syncs, "/"); syncs != "-" {
		doc := map[string]any{"leader": "pg1", "sync_standby": strings.TrimPrefix(standbys, "none")}
		if quorum != "" {
			doc["quorum"] = json.Number(quorum)
		}
		set("sync", doc)
	}
	failsafe := map[string]string{}
	for _, name := range []string{"pg1", "pg2", "pg3"} {
		doc := map[string]any{
			"role":          "replica",
			"state":         "running",
			"version":       version,
			"xlog_location": optime,
			"timeline":      2,
		}
		if ParseVersion(version).isAtLeast(3, 0, 4) {
			doc["replication_state"] = "streaming"
		}
		if name == "pg1" {
			delete(doc, "replication_state")
			switch {
			case c.Settings.Standby:
				doc["role"] = "standby_leader"
			case ParseVersion(version).isAtLeast(4, 0, 0):
				doc["role"] = "primary"
			default:
				doc["role"] = "master"
			}
		}
		failsafe[name] = "http://" + name
		tags := map[string]any{}
		for _, word := range strings.Fields(members[name]) {
			switch word {
			case "stopped":
				doc["state"] = "stopped"
			case "forked":
				doc["timeline"], doc["xlog_location"] = 1, fork+1000
				delete(doc, "replication_state")
			case "ahead":
				doc["xlog_location"] = optime + 1000
			case "late":
				doc["xlog_location"] = optime - 16<<20
			case "unlisted":
				delete(failsafe, name)
			default:
				tag, v := parseAssignment(word)
				tags[tag] = v
			}
		}
		if len(tags) > 0 {
			doc["tags"] = tags
		}
		set("members/"+name, doc)
	}
	if c.Settings.Failsafe {
		set("failsafe", failsafe)
	}
	return c
}

// parseAssignment splits "name=value". The value is decoded as JSON if possible, and is a string
// otherwise.
func parseAssignment(word string) (name string, v any) {
	name, text, _ := strings.Cut(word, "=")
	if json.Unmarshal([]byte(text), &v) != nil {
		v = text
	}
	return name, v
}
