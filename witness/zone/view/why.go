package view

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
)

// RecordReason returns the decision behind the records that follow a cluster or a pool, and the log
// index of its entry; 0 if that is no longer kept.
func RecordReason(s *witness.State, name, role string) (why string, entry uint64) {
	if role == "pool" {
		if p := s.Pool(name); p != nil {
			return p.Reason, p.Index
		}
		return "", 0
	}
	turns := []string{"promoted", "reinstated", "released", "lease-lost"}
	for _, ev := range s.Events(0) {
		if ev.Cluster == name && slices.Contains(turns, ev.Kind) {
			why, entry = ev.Text(), ev.Index
		}
	}
	return why, entry
}

// RecordSource says where the records of a step come from: static ones may be declared, or written by
// programs, which nobody would find in the configuration.
func RecordSource(s *witness.State, st *dnsfailover.TraceStep) string {
	if st.Static == nil || s.DynamicRecordsText(st.Zone) == "" {
		return st.Source
	}
	written, _ := dnsfailover.ParseRecords(dnsfailover.ZoneSpec{Name: st.Zone}, s.DynamicRecordsText(st.Zone))
	i := slices.IndexFunc(written, func(rs dnsfailover.RRset) bool {
		return rs.Type == st.Static.Type && absolute(rs.Name) == absolute(st.Static.Name)
	})
	switch {
	case i < 0:
		return st.Source
	case len(written[i].Values) < len(st.Static.Values):
		return st.Source + ", plus values added by a dynamic update (`witnessctl events` shows the TSIG key)"
	}
	return strings.Replace(st.Source, "a static record from the configuration", "added by a dynamic update (`witnessctl events` shows the TSIG key)", 1)
}
