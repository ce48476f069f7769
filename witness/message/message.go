// Package message keeps wording out of the replicated state.
//
// Witnesses of different versions apply the same Raft log and must reach the same state. The state
// machine therefore stores a code and fields instead of a sentence. [Message.String] renders the
// sentence from the templates in the catalog directory, which can change in any release.
package message

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/textutil"
)

// Message is either a code with fields, or text that arrived in a log entry. It is immutable and
// comparable. The zero value is the empty message.
type Message struct {
	code string
	data string // The fields as a JSON object, or the text if code is empty.
}

// None is the empty message.
var None Message

// New returns a message with a code from the catalog. The arguments are pairs of a field name and a
// value, as in log/slog. A value is a string, a number, a boolean, a Message, or a slice of these.
// A time.Duration requires a name that ends in "_seconds", and a time.Time one that ends in "_at".
func New(code string, pairs ...any) Message {
	data := append(make([]byte, 0, 128), '{')
	for i := 0; i+1 < len(pairs); i += 2 {
		if i > 0 {
			data = append(data, ',')
		}
		data = fmt.Appendf(data, `"%s":%s`, pairs[i], encodeValue(pairs[i+1]))
	}
	return Message{code: code, data: string(append(data, '}'))}
}

// encodeValue returns the JSON encoding of a field value. A duration becomes seconds, and a time
// becomes RFC 3339 in UTC. It panics if JSON cannot represent the value.
func encodeValue(value any) []byte {
	switch v := value.(type) {
	case time.Duration:
		value = v.Seconds()
	case time.Time:
		value = v.UTC().Format(time.RFC3339)
	case []string:
		if len(v) == 0 { // A snapshot does not preserve the difference between nil and empty.
			return []byte("[]")
		}
	}
	raw, err := json.Marshal(value)
	if err != nil {
		panic(fmt.Sprintf("message: a field cannot hold a %T: %v", value, err))
	}
	return raw
}

// Text returns a message that consists of text. The state machine may use it only for text from a
// log entry, such as an operator's reason, because that text is the same on every witness.
func Text(text string) Message { return Message{data: textutil.ToValidUTF8([]byte(text))} }

// Join returns one message that lists several, or the empty message if there are none.
func Join(messages []Message) Message {
	switch len(messages) {
	case 0:
		return None
	case 1:
		return messages[0]
	}
	return New("list.sentences", "items", messages)
}

// JoinFirst lists at most limit items and counts the rest. It returns the empty message for no
// items.
func JoinFirst[T string | Message](items []T, limit int) Message {
	if len(items) == 0 {
		return None
	}
	limit = min(limit, len(items))
	return New("list.first", "items", items[:limit], "more", len(items)-limit)
}

// Code returns the code of the message, or "" for plain text.
func (m Message) Code() string { return m.code }

// Plain returns the text of a message from [Text], or "" for a message with a code. Unlike
// [Message.String], it does not depend on the catalog, so the state machine may use the result.
func (m Message) Plain() string {
	if m.code != "" {
		return ""
	}
	return m.data
}

// Fields returns a copy of the fields as JSON values, with numbers as json.Number. A nested message
// is a string or an object with "code" and "fields". Plain text has no fields.
func (m Message) Fields() (fields map[string]any) {
	if m.code == "" {
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader([]byte(m.data)))
	decoder.UseNumber()
	_ = decoder.Decode(&fields) // New and UnmarshalJSON store only valid objects.
	return fields
}

// storedMessage is the JSON form of a message with a code.
type storedMessage struct {
	Code   string          `json:"code"`
	Fields json.RawMessage `json:"fields"`
}

// MarshalJSON encodes plain text as a string, and any other message as {"code": …, "fields": {…}}.
func (m Message) MarshalJSON() ([]byte, error) {
	if m.code == "" {
		return json.Marshal(m.data)
	}
	return fmt.Appendf(nil, `{"code":%s,"fields":%s}`, encodeValue(m.code), m.data), nil
}

// UnmarshalJSON accepts both forms that MarshalJSON writes.
func (m *Message) UnmarshalJSON(raw []byte) error {
	*m = None
	if !bytes.HasPrefix(raw, []byte("{")) {
		return json.Unmarshal(raw, &m.data)
	}
	var s storedMessage
	if err := json.Unmarshal(raw, &s); err != nil {
		return err
	}
	if s.Code == "" || !bytes.HasPrefix(s.Fields, []byte("{")) {
		return fmt.Errorf("the stored text of an event or result is damaged. Report this as a bug, and include this "+
			"data: %.100s", raw)
	}
	*m = Message{code: s.Code, data: string(encodeValue(s.Fields))}
	return nil
}
