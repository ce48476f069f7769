package fakeproxmox

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// appendJSON appends the same text as [json.Marshal]. It encodes the common types itself, because
// encoding maps by reflection would take half of the fake's CPU time in random schedules.
func appendJSON(to []byte, value any) []byte {
	switch value := value.(type) {
	case int:
		return strconv.AppendInt(to, int64(value), 10)
	case string:
		return appendString(to, value)
	case object:
		if len(value) > 0 {
			return appendObject(to, value)
		}
	case []object:
		if len(value) > 0 {
			separator := byte('[')
			for _, element := range value {
				to = appendJSON(append(to, separator), element)
				separator = ','
			}
			return append(to, ']')
		}
	}
	return appendByReflection(to, value)
}

// appendObject appends an object that is not empty, with its keys in order.
func appendObject(to []byte, o object) []byte {
	keys := make([]string, 0, 8)
	for key := range o {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	separator := byte('{')
	for _, key := range keys {
		to = appendString(append(to, separator), key)
		to = appendJSON(append(to, ':'), o[key])
		separator = ','
	}
	return append(to, '}')
}

func appendString(to []byte, text string) []byte {
	if strings.ContainsFunc(text, needsEscape) {
		return appendByReflection(to, text)
	}
	return append(append(append(to, '"'), text...), '"')
}

func needsEscape(r rune) bool {
	switch r {
	case '"', '\\', '<', '>', '&':
		return true
	}
	return r < ' ' || r > '~'
}

func appendByReflection(to []byte, value any) []byte {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err) // A test has configured a value that JSON cannot represent.
	}
	return append(to, text...)
}
