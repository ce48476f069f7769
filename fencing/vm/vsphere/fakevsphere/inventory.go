package fakevsphere

import (
	"fmt"
	"strconv"
	"strings"
)

const vmID = "vm-1"

func (p *Platform) describeService() string {
	apiType := "VirtualCenter"
	if p.options.ESXi {
		apiType = "HostAgent"
	}
	return `<returnval><propertyCollector type="PropertyCollector">collector</propertyCollector>` +
		"<about><apiType>" + apiType + "</apiType></about>" +
		`<sessionManager type="SessionManager">sessions</sessionManager>` +
		`<searchIndex type="SearchIndex">index</searchIndex></returnval>`
}

func (p *Platform) searchByUUID(request string) string {
	if elementText(request, "uuid") != UUID || elementText(request, "instanceUuid") != "true" {
		return ""
	}
	result := `<returnval type="VirtualMachine">` + vmID + "</returnval>"
	if p.hasCopy {
		result += `<returnval type="VirtualMachine">vm-2</returnval>`
	}
	return result
}

// retrieveProperties returns the requested properties of one object, and of the VM's tasks if the
// request follows recentTask.
func (p *Platform) retrieveProperties(request string) (string, fault) {
	var result strings.Builder
	// addObject takes pairs of a property's path and its XML value, which is empty if it is unset.
	addObject := func(kind, id string, properties ...string) {
		result.WriteString(`<objects><obj type="` + kind + `">` + id + "</obj>")
		for i := 0; i < len(properties); i += 2 {
			path, value := properties[i], properties[i+1]
			if value != "" && strings.Contains(request, "<pathSet>"+path+"</pathSet>") {
				result.WriteString("<propSet><name>" + path + "</name>" + value + "</propSet>")
			}
		}
		result.WriteString("</objects>")
	}
	kind, id, _ := strings.Cut(textBetween(request, `<obj type="`, "</obj>"), `">`)
	taskIndex, err := strconv.ParseUint(strings.TrimPrefix(id, "task-"), 10, 31)
	switch {
	case id == vmID:
		addObject(kind, id, "name", typedElement("val", "xsd:string", "db1"), "runtime", p.describeRuntime())
		if elementText(request, "path") == "recentTask" {
			for i, t := range p.tasks {
				// A finished task leaves the list when the next task is submitted.
				if t.isUnfinished() || i == len(p.tasks)-1 {
					addObject("Task", "task-"+strconv.Itoa(i), t.listProperties()...)
				}
			}
		}
	case err == nil && int(taskIndex) < len(p.tasks):
		addObject(kind, id, p.tasks[taskIndex].listProperties()...)
	case kind == "HostSystem":
		manager := ""
		if p.options.Managed {
			manager = typedElement("val", "xsd:string", "192.0.2.10")
		}
		addObject(kind, id, "summary.managementServerIp", manager,
			"parent", `<val type="ClusterComputeResource" xsi:type="ManagedObjectReference">domain-c1</val>`)
	case id == "domain-c1":
		addObject(kind, id, "configurationEx", p.describeCluster())
	default:
		return "", fault{kind: "ManagedObjectNotFound"}
	}
	return "<returnval>" + result.String() + "</returnval>", fault{}
}

func (p *Platform) describeRuntime() string {
	faultTolerance := "notConfigured"
	if p.options.FaultTolerant {
		faultTolerance = "running"
	}
	fields := `<host type="HostSystem">host-1</host><connectionState>` + p.connection + "</connectionState>" +
		"<powerState>" + p.reported.power + "</powerState>"
	if p.reported.isFailingOver {
		fields += "<vmFailoverInProgress>true</vmFailoverInProgress>"
	}
	fields += "<faultToleranceState>" + faultTolerance + "</faultToleranceState>"
	if p.reported.isProtected {
		fields += "<dasVmProtection><dasProtected>true</dasProtected></dasVmProtection>"
	}
	if p.reported.power == PoweredOff {
		fields += fmt.Sprintf("<cleanPowerOff>%t</cleanPowerOff>", p.reported.isClean)
	}
	p.logf("the server reports %s, %s", p.reported.power, p.connection)
	return typedElement("val", "VirtualMachineRuntimeInfo", fields)
}

func (p *Platform) describeCluster() string {
	priority := "medium"
	if p.options.NoRestart {
		priority = "disabled"
	}
	return typedElement("val", "ClusterConfigInfoEx", fmt.Sprintf("<dasConfig><enabled>%t</enabled>"+
		"<defaultVmSettings><restartPriority>%s</restartPriority></defaultVmSettings></dasConfig>",
		p.options.HA, priority))
}

func (t *task) listProperties() []string {
	failure := ""
	if t.fault.kind != "" {
		failure = typedElement("val", "LocalizedMethodFault", typedElement("fault", t.fault.kind, t.fault.fields))
	}
	return []string{
		"info.descriptionId", typedElement("val", "xsd:string", t.description),
		"info.state", typedElement("val", "TaskInfoState", t.state),
		"info.error", failure,
	}
}
