package memlog

import (
	"bytes"
	"encoding/json"
	"regexp"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// jsonString matches one string in a JSON document.
var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// sentence matches three words in a row.
var sentence = regexp.MustCompile(`[a-z]+ [a-z]+ [a-z]+`)

// CheckNoWording fails the test if the state contains a sentence that is in none of the entries.
// The state machine has then composed the sentence, and a change of its wording would change the
// state hash. The state machine must use package message instead.
func CheckNoWording(t testing.TB, entries []entry.Entry, s *witness.State) {
	t.Helper()
	log := must.Get(json.Marshal(entries))(t)
	for _, text := range jsonString.FindAll(Snapshot(t, s), -1) {
		text = bytes.Trim(text, `"…`)
		if sentence.Match(text) && !bytes.Contains(log, text) {
			t.Errorf("the state machine has stored its own wording: %s", text)
		}
	}
}
