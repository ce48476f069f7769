package relay

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/quorate/quorate/fencing"
)

// findJSONPath returns the value at path in a JSON response, or nil if the value is missing or
// ambiguous. The argument output is the number of a relay output, and first is the number of the
// device's first output. Each step of the path is one of these:
//
//   - "#KEY" selects the array element whose member KEY equals output.
//   - "@" selects the array element at the output's position, output-first.
//   - Any other step selects the object member of that name, with "{n}" replaced by output.
func findJSONPath(data []byte, path []string, output, first int) json.RawMessage {
	current := json.RawMessage(data)
	for _, step := range path {
		step = strings.ReplaceAll(step, "{n}", strconv.Itoa(output))
		switch {
		case strings.HasPrefix(step, "#"):
			current = findByKey(current, step[1:], output)
		case step == "@":
			var list []json.RawMessage
			if json.Unmarshal(current, &list) != nil || output-first >= len(list) {
				return nil
			}
			current = list[output-first]
		default:
			current = objectField(current, step)
		}
		if current == nil {
			return nil
		}
	}
	return current
}

// objectField returns the named member of a JSON object, or nil. The name must match exactly,
// whereas decoding into a struct would also accept "OUTPUT" for "output".
func objectField(data json.RawMessage, name string) json.RawMessage {
	var object map[string]json.RawMessage
	if json.Unmarshal(data, &object) != nil {
		return nil
	}
	return object[name]
}

// findByKey returns the object in a JSON array whose member key equals number. It returns nil
// unless exactly one object matches.
func findByKey(data json.RawMessage, key string, number int) json.RawMessage {
	var list []json.RawMessage
	if json.Unmarshal(data, &list) != nil {
		return nil
	}
	var found json.RawMessage
	for _, entry := range list {
		if string(objectField(entry, key)) == strconv.Itoa(number) {
			if found != nil {
				return nil
			}
			found = entry
		}
	}
	return found
}

// parseState returns the state of one output from a status response. Only the protocol's exact
// values count as on or off. Anything else is PowerUnknown, so that an unexpected response can
// never confirm fencing.
func (p protocol) parseState(data []byte, output int) fencing.PartReading {
	part := fencing.PartReading{Name: fmt.Sprintf("output %d", output), State: fencing.PowerUnknown}
	state := p.lookupOutput(data, p.statePath, output)
	if state == nil {
		part.Raw = "no state in the response"
		return part
	}
	part.Raw = string(state)
	switch part.Raw {
	case p.off:
		part.State = fencing.PowerOff
	case p.on:
		part.State = fencing.PowerOn
	}
	return part
}

// lookupOutput returns the value at path for one output, or nil. Tasmota, the only protocol with
// query authentication, omits the output's number if the device has a single relay. For its first
// output, lookupOutput therefore falls back to the member POWER.
func (p protocol) lookupOutput(data []byte, path []string, output int) json.RawMessage {
	found := findJSONPath(data, path, output, p.firstOutput)
	mayOmitNumber := p.auth == "query" && output == p.firstOutput
	if found != nil || !mayOmitNumber {
		return found
	}
	return objectField(data, "POWER")
}

// parseIdentity returns the normalized MAC address or serial number from an identify response, or
// "" if the response has none. The driver compares the result with the setting `identity`, so that
// it does not switch the wrong relay.
func (p protocol) parseIdentity(data []byte) string {
	var text string
	if json.Unmarshal(findJSONPath(data, p.identityPath, p.firstOutput, p.firstOutput), &text) != nil {
		return ""
	}
	return normalizeIdentity(text)
}

// normalizeIdentity removes separators and converts to lowercase, because manufacturers format the
// same identifier in different ways.
func normalizeIdentity(identity string) string {
	return strings.ToLower(strings.NewReplacer(":", "", "-", "", " ", "").Replace(identity))
}
