package redfish

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/quorate/quorate/fencing"
)

// system holds the properties of a ComputerSystem resource (DSP0268) that fencing needs. This
// package parses the resource itself, because gofish's type covers the whole schema. With that
// type, one vendor field of the wrong type would make the power state unreadable.
type system struct {
	// power is the raw PowerState. It is empty if the property is absent, null or not a string.
	power          string
	uuid           string
	serial         string
	hostName       string
	id, systemType string
	manufacturer   string
	model          string
	state          string // state is Status.State.
	manager        string // manager is the link to the system's BMC.
	hostedBy       string // hostedBy is the link to the host of a virtual machine.
	resetAction           // The embedded action is #ComputerSystem.Reset.
}

// productName returns the manufacturer and the model. It omits the manufacturer if the model
// already starts with it.
func (s system) productName() string {
	maker, model := s.manufacturer, s.model
	if strings.HasPrefix(strings.ToLower(model), strings.ToLower(maker)) {
		maker = ""
	}
	return strings.TrimSpace(maker + " " + model)
}

// isNetworkCard reports whether the system is a network card with its own CPU (a DPU), and not the
// host in which the card is installed. BlueField cards are recognized by name, because they report
// the SystemType Physical.
func (s system) isNetworkCard() bool {
	return s.systemType == "DPU" || strings.Contains(strings.ToLower(s.id+" "+s.model), "bluefield")
}

// isVirtual reports whether the system runs inside another machine.
func (s system) isVirtual() bool { return s.systemType == "Virtual" || s.systemType == "OS" }

// resetAction describes the reset action that a resource offers (DSP0266, "Actions").
type resetAction struct {
	target     string   // target is the link to post to. It is empty if the resource has no such action.
	allowed    []string // allowed is ResetType@Redfish.AllowableValues.
	actionInfo string   // actionInfo links to a resource with more allowable values.
}

// resetAction returns the named action of the resource, or the zero value if the resource has none.
func (o jsonObject) resetAction(name string) resetAction {
	reset := o.getObject("Actions").getObject(name)
	return resetAction{
		target:     reset.getString("target"),
		allowed:    reset.getStrings("ResetType@Redfish.AllowableValues"),
		actionInfo: reset.getString("@Redfish.ActionInfo"),
	}
}

// jsonObject is a JSON object whose members are decoded on demand. Its getters return the zero
// value for a member that is missing or has another type, so one malformed member does not affect
// the others.
type jsonObject map[string]json.RawMessage

func parseObject(data []byte) (jsonObject, error) {
	var o jsonObject
	if err := json.Unmarshal(data, &o); err != nil {
		return nil, fmt.Errorf("invalid JSON (%w)", err)
	}
	return o, nil
}

// getString returns a string member. The name must match exactly, whereas decoding into a struct
// would also accept "powerstate" for "PowerState".
func (o jsonObject) getString(name string) string {
	var s string
	if json.Unmarshal(o[name], &s) != nil {
		return ""
	}
	return s
}

// getTrimmedString returns a string member without the spaces with which some BMCs pad values.
func (o jsonObject) getTrimmedString(name string) string { return strings.TrimSpace(o.getString(name)) }

// getBool returns a boolean member, or false if there is none.
func (o jsonObject) getBool(name string) bool {
	var b bool
	return json.Unmarshal(o[name], &b) == nil && b
}

// getNumber returns a numeric member, or 0 if there is none.
func (o jsonObject) getNumber(name string) float64 {
	var n float64
	if json.Unmarshal(o[name], &n) != nil {
		return 0
	}
	return n
}

func (o jsonObject) getObject(name string) jsonObject {
	var child jsonObject
	if json.Unmarshal(o[name], &child) != nil {
		return nil
	}
	return child
}

// getStrings returns the non-empty strings of an array member, and skips all other elements.
func (o jsonObject) getStrings(name string) []string {
	var list []json.RawMessage
	if json.Unmarshal(o[name], &list) != nil {
		return nil
	}
	var texts []string
	for _, raw := range list {
		var s string
		if json.Unmarshal(raw, &s) == nil && s != "" {
			texts = append(texts, s)
		}
	}
	return texts
}

func (o jsonObject) getObjects(name string) []jsonObject {
	var list []jsonObject
	if json.Unmarshal(o[name], &list) != nil {
		return nil
	}
	return list
}

var errNotSystem = errors.New("the response is not a ComputerSystem resource")

// parseSystem parses a ComputerSystem resource. It returns an error if data is not a JSON object,
// or declares another resource type.
func parseSystem(data []byte) (system, error) {
	o, err := parseObject(data)
	if err != nil {
		return system{}, err
	}
	// A chassis or an outlet also has a PowerState, which must not be mistaken for the system's.
	if kind := o.getString("@odata.type"); kind != "" && !strings.HasPrefix(kind, "#ComputerSystem.") {
		return system{}, errNotSystem
	}
	links := o.getObject("Links")
	sys := system{
		power:        o.getString("PowerState"),
		uuid:         o.getTrimmedString("UUID"),
		serial:       o.getTrimmedString("SerialNumber"),
		hostName:     o.getTrimmedString("HostName"),
		id:           o.getTrimmedString("Id"),
		systemType:   o.getTrimmedString("SystemType"),
		manufacturer: o.getTrimmedString("Manufacturer"),
		model:        o.getTrimmedString("Model"),
		state:        o.getObject("Status").getString("State"),
		hostedBy:     links.getObject("HostingComputerSystem").getString("@odata.id"),
		resetAction:  o.resetAction("#ComputerSystem.Reset"),
	}
	if managers := links.getObjects("ManagedBy"); len(managers) > 0 {
		sys.manager = managers[0].getString("@odata.id")
	}
	return sys, nil
}

// parseActionInfo returns the allowable values of a parameter in an ActionInfo resource (DSP0266,
// 9.4 "Actions").
func parseActionInfo(data []byte, name string) ([]string, error) {
	o, err := parseObject(data)
	if err != nil {
		return nil, err
	}
	for _, parameter := range o.getObjects("Parameters") {
		if parameter.getString("Name") == name {
			return parameter.getStrings("AllowableValues"), nil
		}
	}
	return nil, nil
}

// parseMembers returns the member links on one page of a collection, and the link to the next page,
// which is empty on the last page.
func parseMembers(data []byte) (members []string, next string, err error) {
	o, err := parseObject(data)
	if err != nil {
		return nil, "", err
	}
	for _, member := range o.getObjects("Members") {
		if link := member.getString("@odata.id"); link != "" {
			members = append(members, link)
		}
	}
	return members, o.getString("Members@odata.nextLink"), nil
}

// powerState converts a Redfish PowerState (DSP0268). Only the exact value "Off" counts as off, so
// that an intermediate or unknown state can never confirm fencing.
func powerState(raw string) fencing.PowerState {
	switch raw {
	case "Off":
		return fencing.PowerOff
	case "On":
		return fencing.PowerOn
	case "PoweringOff", "PoweringOn", "Paused":
		return fencing.PowerTransition
	default:
		return fencing.PowerUnknown
	}
}
