package fakeec2

import (
	"fmt"
	"html"
	"slices"
	"strings"
	"time"
)

var stateCodes = map[string]int{
	"pending": 0, "running": 16, "shutting-down": 32, "terminated": 48, "stopping": 64, "stopped": 80,
}

func newElement(name string, children ...string) string {
	return "<" + name + ">" + strings.Join(children, "") + "</" + name + ">"
}

// newText returns an element that contains a value, or nothing if the value is empty.
func newText(name string, value any) string {
	if value == "" {
		return ""
	}
	return newElement(name, html.EscapeString(fmt.Sprint(value)))
}

func newList(name string, items ...string) string {
	var elements []string
	for _, item := range items {
		elements = append(elements, newElement("item", item))
	}
	return newElement(name, elements...)
}

func formatState(name, state string) string {
	return newElement(name, newText("code", stateCodes[state]), newText("name", state))
}

// formatStateChange returns the response to a stop or a start, which is never out of date.
func formatStateChange(instance *Instance, previous string, validStates ...string) (string, apiError) {
	if !slices.Contains(validStates, previous) {
		return "", apiError{"IncorrectInstanceState", "The request is not valid in the state " + previous + "."}
	}
	current := formatState("currentState", instance.StatusAt(time.Now()).State)
	return newList("instancesSet", newText("instanceId", instance.ID)+current+formatState("previousState", previous)),
		apiError{}
}

func formatReservations(instances []*Instance, lag time.Duration) string {
	var reservations []string
	for _, instance := range instances {
		status := instance.StatusAt(time.Now().Add(-lag))
		reservations = append(reservations, newList("instancesSet", formatInstance(instance, status)))
	}
	return newList("reservationSet", reservations...)
}

func formatInstance(i *Instance, status Status) string {
	rootDevice, recovery := "ebs", "disabled"
	if i.HasInstanceStoreRoot {
		rootDevice = "instance-store"
	}
	if i.HasAutoRecovery {
		recovery = "default"
	}
	var tags []string
	for key, value := range i.Tags {
		tags = append(tags, newText("key", key)+newText("value", value))
	}
	fields := []string{
		newText("instanceId", i.ID),
		newText("instanceType", i.Type),
		formatState("instanceState", status.State),
		newText("rootDeviceType", rootDevice),
		newElement("placement", newText("availabilityZone", i.Zone), newText("hostId", i.HostID)),
		newElement("hibernationOptions", newText("configured", i.HasHibernation)),
		newElement("maintenanceOptions", newText("autoRecovery", recovery)),
		newList("tagSet", tags...),
	}
	if status.Reason != "" {
		fields = append(fields, newElement("stateReason", newText("code", status.Reason)))
	}
	if i.SpotRequestType != "" {
		fields = append(fields, newText("instanceLifecycle", "spot"), newText("spotInstanceRequestId", "sir-"+i.ID))
	}
	if i.Address != "" {
		address := newText("privateIpAddress", i.Address)
		hostName := "ip-" + strings.ReplaceAll(i.Address, ".", "-") + "." + Region + ".compute.internal"
		fields = append(fields, address, newText("privateDnsName", hostName),
			newList("networkInterfaceSet", newText("macAddress", i.MAC)+newList("privateIpAddressesSet", address)))
	}
	return strings.Join(fields, "")
}
