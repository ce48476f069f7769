package witness_test

import "testing"

// Answers are kept until DNSIndex changes, so who leads may not change without it.
func TestNameInPauseChangesWithTheSerialOnly(t *testing.T) {
	w := newWorld(t)
	w.run("level 2\nconfig pg=pg1@h1,pg2@h2\nsettings pg pause=true\nlease 1\nlease 2\nmember pg pg1 role=primary lease=1\n" +
		"create /service/pg/leader pg1 lease=1\nmember pg pg2 lease=2\nexpire 1")
	for _, step := range []string{"request fence-off h1 override=fence.holder,patroni.managed", "decide", "finished h1 unknown unknown"} {
		old := w.s
		w.run(step)
		if was, is := old.Leads(old.Cluster("pg")), w.s.Leads(w.s.Cluster("pg")); was != is && old.DNSIndex == w.s.DNSIndex {
			t.Errorf("%s: %q instead of %q, with the same serial", step, is, was)
		}
	}
}
