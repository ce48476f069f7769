package witness_test

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding"
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/baseline"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
)

// storedLog is a Raft log with the hash of its final state.
type storedLog struct {
	Name    string
	Entries []storedEntry
	Hash    string
}

type storedEntry struct {
	Index, Term uint64
	Command     string
	// Snapshot is the state before the entry. Only the first, middle and last entries have one.
	Snapshot string `json:",omitempty"`
}

func recordLog(t *testing.T, name string, s *witness.State, log []entry.Entry) storedLog {
	var entries []storedEntry
	for i, e := range log {
		command := must.Get(witness.EncodeCommand(e.Cmd, e.Stamp))(t)
		stored := storedEntry{Index: e.Index, Term: e.Term, Command: string(command)}
		if i == 0 || i == len(log)/2 || i == len(log)-1 {
			stored.Snapshot = string(memlog.Snapshot(t, s))
		}
		entries = append(entries, stored)
		s = stored.applyTo(t, s)
	}
	return storedLog{Name: name, Entries: entries, Hash: s.Hash()}
}

func (e storedEntry) applyTo(t *testing.T, s *witness.State) *witness.State {
	cmd, stamp, err := witness.DecodeCommand([]byte(e.Command))
	must.NoError(t, err)
	s, _, _ = s.Apply(entry.Entry{Index: e.Index, Term: e.Term, Stamp: stamp, Cmd: cmd})
	return s
}

// recordLogs saves the logs of all scenarios, and the log of the administrative commands.
func recordLogs(t *testing.T, file string) {
	administrative := administrativeLog()
	for i, e := range administrative {
		administrative[i].Cmd = attributeToAnna(e.Cmd)
	}
	logs := []storedLog{recordLog(t, "administrative", bootstrappedState(), administrative)}
	for name, script := range readTranscripts(t) {
		if log := scenario.Play(t, script).Entries(); len(log) > 0 {
			logs = append(logs, recordLog(t, filepath.Base(name), witness.New(), log))
		}
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	must.NoError(t, json.NewEncoder(w).Encode(logs))
	must.NoError(t, w.Close())
	must.WriteFile(t, file, packed.Bytes())
}

// The recorded logs must lead to the recorded states from each of their snapshots. Otherwise, an
// upgraded witness would diverge from the others. The state stores codes instead of sentences, so a
// change of wording does not affect this test.
func TestBaselineLogs(t *testing.T) {
	file := baseline.Path(t, "raft-logs.json.gz")
	if baseline.IsRecording() {
		recordLogs(t, file)
	}
	var logs []storedLog
	plain := must.Get(gzip.NewReader(bytes.NewReader(must.ReadFile(t, file))))(t)
	must.NoError(t, json.NewDecoder(plain).Decode(&logs))
	for _, log := range logs {
		t.Run(log.Name, func(t *testing.T) {
			for i, first := range log.Entries {
				if first.Snapshot == "" {
					continue
				}
				s := must.Get(witness.Unmarshal([]byte(first.Snapshot)))(t)
				for _, e := range log.Entries[i:] {
					s = e.applyTo(t, s)
				}
				must.Equal(t, s.Hash(), log.Hash, "replayed from index", first.Index, baseline.Advice)
			}
		})
	}
}

// This test covers the commands and fields that the recorded logs do not use. An older witness would
// silently drop a new field, so additions require a new feature level.
func TestBaselineStoredFields(t *testing.T) {
	if baseline.IsRecording() {
		must.WriteFile(t, baseline.Path(t, "feature-level.txt"), fmt.Sprintln(entry.MaxFeatureLevel))
	}
	types := witness.StoredTypes()
	// The snapshot has the state of a cluster's kind in an interface, which hides its fields.
	types["state of kind "+patroni.Name] = reflect.TypeFor[patroni.State]()
	types["state of kind "+lease.Name] = reflect.TypeFor[lease.State]()
	types["state of kind "+corosync.Name] = reflect.TypeFor[corosync.Quorum]()
	var fields []string
	for name, typ := range types {
		fields = append(append(fields, name), listJSONFields(name, typ, nil)...)
	}
	added := baseline.CheckLines(t, "stored-fields.txt", fields)
	if len(added) > 0 && entry.MaxFeatureLevel == baseline.FeatureLevel(t) {
		t.Errorf("These fields require a new feature level. %s\n%s", baseline.Advice, strings.Join(added, "\n"))
	}
}

// listJSONFields returns the path and the kind of each value in the JSON form of a type. It does not
// look inside recursive types, or inside types that encode themselves.
func listJSONFields(path string, typ reflect.Type, parents []reflect.Type) (lines []string) {
	switch reflect.New(typ).Interface().(type) {
	case json.Marshaler, encoding.TextMarshaler:
		return []string{path + " custom"}
	}
	if slices.Contains(parents, typ) {
		return []string{path + " recursive"}
	}
	switch typ.Kind() {
	case reflect.Pointer:
		return listJSONFields(path, typ.Elem(), parents)
	case reflect.Slice, reflect.Array:
		return listJSONFields(path+"[]", typ.Elem(), parents)
	case reflect.Map:
		return listJSONFields(path+".*", typ.Elem(), parents)
	case reflect.Struct:
		parents = append(parents, typ)
		for field := range typ.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if field.Anonymous && name == "" {
				lines = append(lines, listJSONFields(path, field.Type, parents)...)
			} else if field.IsExported() && name != "-" {
				lines = append(lines, listJSONFields(path+"."+cmp.Or(name, field.Name), field.Type, parents)...)
			}
		}
		return lines
	}
	return []string{path + " " + typ.Kind().String()}
}

// Stored events refer to message codes, so each code must keep a template.
func TestBaselineMessageCodes(t *testing.T) {
	var codes []string
	definition := regexp.MustCompile(`(?m)^[a-z][\w.-]*`)
	for _, file := range must.Get(filepath.Glob("message/catalog/*.txt"))(t) {
		codes = append(codes, definition.FindAllString(string(must.ReadFile(t, file)), -1)...)
	}
	baseline.CheckLines(t, "message-codes.txt", codes)
}
