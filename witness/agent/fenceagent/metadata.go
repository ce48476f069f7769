package fenceagent

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/escape"
)

// parameter is one option of the agent, for standard input, the command line and
// the metadata alike.
type parameter struct {
	name       string // in the input and the metadata
	short      string // flag of one letter, or ""
	long       string
	value      string // what it takes, for the help; "" for a switch
	kind       string // string, second, boolean
	preset     string // only shown; see defaults and defaultTimeout
	required   bool
	deprecated bool
	obsoletes  string // name of the deprecated one that it replaces
	text       string
	set        func(*options, string)
}

// The names are those of the other fence agents, where they have one. port is the former
// name of plug, and the fencer still sends it.
var parameters = []parameter{
	{
		name: "action", short: "o", long: "action", value: "action", kind: "string", preset: "reboot", required: true,
		text: "Fencing action", set: func(o *options, v string) { o.action = v },
	},
	{
		name: "url", short: "u", long: "url", value: "url,url,url", kind: "string", required: true,
		text: "Comma-separated URLs of the HTTP API of the witnesses. The agent tries all of them",
		set:  func(o *options, v string) { o.urls = splitURLs(v) },
	},
	{
		name: "port", long: "port", value: "node", kind: "string", deprecated: true,
		text: "Node to fence (deprecated, use plug)", set: func(o *options, v string) { o.plug = v },
	},
	{
		name: "plug", short: "n", long: "plug", value: "node", kind: "string", obsoletes: "port",
		text: "Node to fence, by its host name or member name in the Quorate configuration",
		set:  func(o *options, v string) { o.plug = v },
	},
	{
		name: "cluster", short: "c", long: "cluster", value: "name", kind: "string",
		text: "Name of the cluster in the Quorate configuration. Limits fencing to the nodes of that cluster",
		set:  func(o *options, v string) { o.cluster = v },
	},
	{
		name: "ca_file", long: "ca-file", value: "file", kind: "string",
		text: "PEM file with the CA certificate of the witnesses. Default: the system's CAs",
		set:  func(o *options, v string) { o.caFile = v },
	},
	{
		name: "cert_file", long: "cert-file", value: "file", kind: "string",
		text: "PEM file with the client certificate of this cluster", set: func(o *options, v string) { o.certFile = v },
	},
	{
		name: "key_file", long: "key-file", value: "file", kind: "string",
		text: "PEM file with the private key for cert_file", set: func(o *options, v string) { o.keyFile = v },
	},
	{
		name: "token_file", long: "token-file", value: "file", kind: "string",
		text: "File with the access token of this cluster's service account, instead of a client certificate",
		set:  func(o *options, v string) { o.tokenFile = v },
	},
	{
		name: "timeout", short: "t", long: "timeout", value: "seconds", kind: "second", preset: "50",
		text: "Time limit in seconds. Keep it a few seconds below Pacemaker's stonith-timeout",
		set:  func(o *options, v string) { o.timeout = v },
	},
	{
		name: "help", short: "h", long: "help", kind: "boolean",
		text: "Display help and exit", set: func(o *options, v string) { o.help = isTrue(v) },
	},
	{
		name: "version", short: "V", long: "version", kind: "boolean",
		text: "Display version information and exit", set: func(o *options, v string) { o.version = isTrue(v) },
	},
}

// isTrue takes whatever is no plain no for yes.
func isTrue(v string) bool { return v != "0" && v != "no" && v != "false" && v != "off" }

// action is what the agent can do.
type action struct{ name, attributes, text string }

// The fencer reads from this list what it may ask for. automatic="0" says that a node
// needs no unfencing before it joins.
var allActions = []action{
	{"on", ` automatic="0"`, "power the node on"},
	{"off", "", "power the node off and confirm that it is off"},
	{"reboot", "", "power the node off, confirm that it is off, and power it on"},
	{"status", "", "exit with 2 if the node is confirmed off, and with 0 otherwise"},
	{"list", "", "list the nodes that can be fenced, as name,alias"},
	{"list-status", "", "list the nodes with their power state: on, off or unknown"},
	{"monitor", "", "check that the witnesses have a quorum and a way to fence every node"},
	{"metadata", "", "print the agent's metadata as XML"},
	{"manpage", "", "print this help"},
	{"validate-all", "", "check the options"},
}

func actions() []string {
	names := make([]string, len(allActions))
	for i, a := range allActions {
		names[i] = a.name
	}
	return names
}

const (
	shortDescription = "Fence agent that powers off nodes through the Quorate witnesses"
	longDescription  = `fence_witness asks the Quorate witnesses to power off a node, and succeeds when the node is confirmed off.
The witnesses control the node's fence devices and also act as the quorum device. They refuse requests from
a partition that has lost the quorum vote. The agent tries every witness. Until its time limit, it waits for
a Raft leader election and retries after temporary errors, such as a busy device. Repeating a request does
not fence the node twice.`
)

// metadata describes the agent as fence-agents' metadata.rng wants it. It must
// work for any user, without configuration, network or a writable disk.
//
// Pacemaker calls it when a device is registered, and pcs to check the options of a new
// one.
func metadata() string {
	var b strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add(`<?xml version="1.0" ?>`)
	add(`<resource-agent name="fence_witness" shortdesc="%s">`, shortDescription)
	add("<longdesc>%s</longdesc>", escape.HTML(longDescription))
	add("<vendor-url></vendor-url>")
	add("<parameters>")
	for _, p := range parameters {
		extra := ""
		if p.deprecated {
			extra += ` deprecated="1"`
		}
		if p.obsoletes != "" {
			extra += fmt.Sprintf(` obsoletes="%s"`, p.obsoletes)
		}
		add(`	<parameter name="%s" unique="0" required="%d"%s>`, p.name, bit(p.required), extra)
		add(`		<getopt mixed="%s" />`, escape.HTML(p.flags()))
		if p.preset != "" {
			add(`		<content type="%s" default="%s" />`, p.kind, p.preset)
		} else {
			add(`		<content type="%s" />`, p.kind)
		}
		add(`		<shortdesc lang="en">%s</shortdesc>`, escape.HTML(p.text))
		add("	</parameter>")
	}
	add("</parameters>\n<actions>")
	for _, a := range allActions {
		add(`	<action name="%s"%s />`, a.name, a.attributes)
	}
	add("</actions>\n</resource-agent>")
	return b.String()
}

func bit(b bool) int {
	if b {
		return 1
	}
	return 0
}

// flags is how the option is written on the command line.
func (p *parameter) flags() string {
	s := "--" + p.long
	if p.value != "" {
		s += "=[" + p.value + "]"
	}
	if p.short != "" {
		s = "-" + p.short + ", " + s
	}
	return s
}

// help is for people.
func help() string {
	var b strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add("%s\n\n%s\n\nUsage:\n  fence_witness [options]\n", shortDescription, longDescription)
	add("Without arguments, the options are read from standard input, one key=value per line, as Pacemaker sends them.\n\nOptions:")
	for _, p := range parameters {
		text := p.text
		if p.preset != "" {
			text += " (default: " + p.preset + ")"
		}
		add("  %-28s %s", p.flags(), text)
	}
	add("\nActions:")
	for _, a := range allActions {
		add("  %-28s %s", a.name, a.text)
	}
	add("\nExample:\n  fence_witness -u http://10.0.1.11:8080,http://10.0.2.11:8080,http://10.0.3.11:8080 -o status -n node2")
	add("  pcs stonith create witness fence_witness url=http://10.0.1.11:8080,http://10.0.2.11:8080,http://10.0.3.11:8080 cluster=mycluster \\\n    pcmk_host_list=\"node1 node2\" meta failure-timeout=60s")
	add("\nExit codes:\n  0  the action succeeded (for the status action: the node is not confirmed off)\n" +
		"  1  the action failed, or its result is unconfirmed\n  2  only for the status action: the node is confirmed off")
	return b.String()
}
