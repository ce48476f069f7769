package witness

import (
	"fmt"
	"strconv"
	"strings"
)

// Remedy is one step by which a person ends a state that does not end by itself.
type Remedy struct {
	Text string `json:"text,omitempty" doc:"what to know, or to look at, before"`
	On   string `json:"on,omitempty" doc:"host on which the command is to run; without it, wherever witnessctl works"`
	Run  string `json:"run,omitempty" doc:"the command, complete, with the names of this case; nothing if no command ends it"`
}

// Prompt is the command behind the prompt of the machine that it is for: what
// stands behind the dollar can be pasted. It is "" without a command.
func (r *Remedy) Prompt() string {
	if r.Run == "" {
		return ""
	}
	return r.On + "$ " + r.Run
}

// remedy is a single step: a command of witnessctl, or a deed.
func remedy(do string) []Remedy {
	switch {
	case do == "":
		return nil
	case strings.HasPrefix(do, "witnessctl "):
		return []Remedy{{Run: do}}
	}
	return []Remedy{{Text: do}}
}

// Awaken is the way back of witnesses that do not answer.
func Awaken(silent ...string) []Remedy {
	var out []Remedy
	for _, name := range silent {
		out = append(out, Remedy{Text: "if the machine of " + name + " runs:", On: name, Run: "systemctl restart witnessd"},
			Remedy{Text: "if it stops again, this says why:", On: name, Run: "witnessctl doctor"})
	}
	return out
}

// RightDevice is the way out of fence devices that said off of a host that was alive.
func RightDevice(host string, wrong ...DeviceTrust) []Remedy {
	var out []Remedy
	for i := range wrong {
		out = append(out, Remedy{
			Text: fmt.Sprintf("find out what %s is plugged into, or which BMC is its own, declare that in the settings of device %s, and:", host, wrong[i].Device),
			Run:  "witnessctl apply -f quorate.yaml",
		})
	}
	if len(out) > 0 {
		out = append(out, Remedy{Text: "if the device was only restarting, or that feed was off, look again:", Run: "witnessctl fence test " + host})
	}
	return out
}

// Promotion gives a witness its vote.
func Promotion(name string) Remedy {
	return Remedy{Text: "when " + name + " has the log:", Run: "witnessctl member promote " + name}
}

// SecondPerson is for a request that waits for a second person.
func SecondPerson(request uint64) []Remedy {
	return []Remedy{{Text: "somebody else agrees, or denies it:", Run: fmt.Sprintf("witnessctl fence approve %d --reason 'I have seen it too'", request)}}
}

// Way is what keeps a cluster from being whole, and the steps that end it.
type Way struct {
	Missing []string // members that could not take over, each with the reason
	Do      []Remedy
}

// WayOut says what a person has to do for a cluster: nothing for one that is whole,
// and for one whose change goes on by itself. It is a pure function of what Judge sees.
func WayOut(v View, cluster string) Way {
	c := v.State.Cluster(cluster)
	if c == nil {
		return Way{}
	}
	w := &wayOut{s: v.State, c: c}
	switch {
	case c.Quorum != nil:
		w.nodes()
	case c.Guard != nil:
		rule := Judge(v, cluster).Decisive
		if (rule == "fence.pending" || rule == "guard.fence") && !v.tries(c) {
			rule = "fence.unproven" // one more attempt like those before it
		}
		w.guarded(rule)
	case c.Holder != "" || c.Last != "": // before the first holder nothing is missing yet
		if c.Settings.Pause {
			w.resume()
		}
		w.members()
	}
	return w.Way
}

type wayOut struct {
	s *State
	c *Cluster
	Way
}

func (w *wayOut) add(text, on, run string) { w.Do = append(w.Do, Remedy{Text: text, On: on, Run: run}) }

// guarded has the way out of a hold, by the rule that holds.
func (w *wayOut) guarded(rule string) {
	c, host := w.c, w.c.Guard.Host
	switch rule {
	case "fence.unproven", "fence.device":
		w.Do = append(w.Do, RightDevice(host, w.s.Misled(host)...)...)
		if c.Spec.Unlocks(GradePerson) {
			w.add(fmt.Sprintf("see for yourself that %s is off, by its lamps or its power cords, and say so:", host), "",
				"witnessctl fence confirm-off "+host+" --reason 'I saw that it is off'")
			return
		}
		w.add(fmt.Sprintf("the policy of %s takes no person's word; mend the fence device of %s, whose faults are named by", c.Name, host), "", "witnessctl fence test "+host)
	case "fence.rate":
		w.add(fmt.Sprintf("%s was powered off again and again; find out why, and power it off once more:", host), "",
			"witnessctl fence off "+host+" --override fence.rate --reason 'it stays off now'")
	case heardRule:
		w.add("it goes on by itself when "+host+" was not hindered for one turn of its loop: end what overloads the witnesses. Only if "+c.Holder+" surely serves nobody, power it off:", "",
			"witnessctl fence off "+host+" --reason 'it serves nobody'")
	case grantableRule:
		w.add(fmt.Sprintf("mend that, or let %s itself come back:", c.Holder), host, restartPatroni)
	case "candidate.in-touch":
		w.add("mend the network between the witnesses and the hosts. Only if "+c.Holder+" surely serves nobody, power it off:", "",
			"witnessctl fence off "+host+" --reason 'it serves nobody'")
	case "patroni.managed":
		w.resume()
	case "candidate.exists", "fence.blast-radius":
		w.members()
		w.add(fmt.Sprintf("or let %s itself come back:", c.Holder), host, restartPatroni)
	}
}

const restartPatroni = "systemctl restart patroni"

// resume ends Patroni's maintenance mode, from a host where Patroni runs.
func (w *wayOut) resume() {
	on := w.c.HolderHost
	for i := range w.c.Members {
		if m := &w.c.Members[i]; m.Host != "" && m.Healthy() && !w.s.Host(m.Host).Fenced && (w.c.Guard == nil || m.Name != w.c.Holder) {
			on = m.Host
			break
		}
	}
	w.add("when the maintenance is over:", on, w.c.patronictl("resume"))
}

// members has the way back of every declared member that could not take over.
func (w *wayOut) members() {
	someone, _ := ruleCandidate(w.s, w.c)
	race := w.s.race(w.c)
	for i := range w.c.Spec.Members {
		spec := &w.c.Spec.Members[i]
		if spec.Name == w.c.Holder || w.off(spec) {
			continue
		}
		switch m := w.c.MemberNamed(spec.Name); {
		case m == nil:
			w.miss(spec, "does not report")
			w.add(fmt.Sprintf("if %s does not come by itself, start it:", spec.Name), spec.Host, restartPatroni)
		case m.Healthy() && someone:
		case m.Healthy():
			w.fit(race, spec, m)
		case m.State == "stopped":
			w.miss(spec, "is stopped")
			w.add("", spec.Host, restartPatroni)
		case m.State == "crashed" || strings.HasSuffix(m.State, " failed"):
			w.miss(spec, "cannot start ("+m.State+")")
			w.add(fmt.Sprintf("the log of PostgreSQL on %s says why. To copy its data anew from %s:", spec.Host, orName(w.c.Holder, "the primary")), spec.Host,
				w.c.patronictl("reinit", spec.Name))
		}
	}
}

// fit has the way back of a member that runs, and that Patroni's rules keep from leading.
func (w *wayOut) fit(r *race, spec *MemberSpec, m *Member) {
	p, why := r.p.Member(m.Name), r.unfit(m)
	if p == nil || why == "" {
		return
	}
	switch tag, no := p.Tags.NoFailover(p.Version); {
	case no:
		tag, _, _ = strings.Cut(tag, " ")
		w.add("take "+tag+" out of the tags in patroni.yml of "+spec.Name+", and then:", spec.Host, "systemctl reload patroni")
	case r.p.Forked(p) != "":
		w.miss(spec, "has a history of its own")
		w.add(fmt.Sprintf("what %s wrote by itself is in no other member: save it if it is needed. %s copy the data of the primary anew:", spec.Name, either(r.p.Lost, "Once one leads,", "Then")), spec.Host,
			w.c.patronictl("reinit", spec.Name))
	default:
		w.add("see whether it catches up:", spec.Host, w.c.patronictl("list"))
	}
}

// patronictl words a command for a cluster: Patroni knows it by its scope, and one of
// Citus by a group besides.
func (c *Cluster) patronictl(verb string, members ...string) string {
	parts := strings.Split(strings.Trim(c.Spec.Prefix(), "/"), "/")
	scope, group := parts[len(parts)-1], ""
	if _, err := strconv.Atoi(scope); err == nil && len(parts) > 2 {
		scope, group = parts[len(parts)-2], " --group "+scope
	}
	return strings.Join(append([]string{"patronictl", verb, scope}, members...), " ") + group
}

func (w *wayOut) miss(spec *MemberSpec, why string) {
	w.Missing = append(w.Missing, spec.Name+" on "+spec.Host+" "+why)
}

// off has the way back of a member whose host is off.
func (w *wayOut) off(spec *MemberSpec) bool {
	if !w.s.Host(spec.Host).Fenced {
		return false
	}
	w.miss(spec, "is powered off")
	for id := range w.s.waiting.All() {
		if w.s.Action(id).Host == spec.Host {
			return true // somebody is at it
		}
	}
	if ok, _ := ruleDevice(w.s, spec.Host); ok {
		w.add(fmt.Sprintf("when it is known why %s failed, power it on:", spec.Host), "", "witnessctl fence on "+spec.Host+" --reason 'back in service'")
	} else {
		w.add(fmt.Sprintf("power %s on by its button: it has no fence device", spec.Host), "", "")
	}
	return true
}

// nodes has the way back of the nodes of a corosync cluster that are away.
func (w *wayOut) nodes() {
	twoNode := "" // a node whose device may be shut out
	for i := range w.c.Spec.Members {
		spec := &w.c.Spec.Members[i]
		n := w.c.Quorum.Node(spec.Node)
		switch {
		case w.off(spec) || n != nil && n.Session != nil:
		case n != nil && w.c.Quorum.stuck(n):
			w.miss(spec, "keeps the vote without the witnesses")
			w.add("", "", "witnessctl fence off "+spec.Host+" --reason 'it keeps the vote'")
			if w.s.Level >= powerLevel && !w.s.Proven(spec.Host) {
				w.add(fmt.Sprintf("its fence device was never seen to follow it, so see for yourself that %s is off, and say so:", spec.Host), "",
					"witnessctl fence confirm-off "+spec.Host+" --reason 'I saw that it is off'")
			}
		case w.s.livesOn(w.c, spec):
			w.miss(spec, "is out of the cluster, and no witness misses its machine")
			w.add(fmt.Sprintf("if %s was fenced and lives, an address or a database may run on there, and with the others too: end them there, or power it off. If it was restarted, start Pacemaker:", spec.Name), "",
				"witnessctl fence off "+spec.Host+" --reason 'it lives on outside the cluster'")
		default:
			w.miss(spec, "is not connected")
			w.add("", spec.Host, "systemctl restart corosync-qdevice")
			twoNode = spec.Host
		}
	}
	if twoNode != "" {
		w.add("if it ends again: a line `two_node: 1` shuts the device out, on all nodes. This shows it; take it out, run corosync-cfgtool -R, and start the device again:", twoNode, "grep two_node /etc/corosync/corosync.conf")
	}
}

// Told words the steps on one line, for alerts and for programs.
func Told(steps []Remedy) string {
	var out []string
	for i := range steps[:min(len(steps), maxTold)] {
		text := steps[i].Text
		if steps[i].Run != "" {
			text += " `" + steps[i].Run + "`" + on(steps[i].On)
		}
		out = append(out, strings.TrimSpace(text))
	}
	return strings.Join(out, "; ")
}

const maxTold = 3

func on(host string) string {
	if host == "" {
		return ""
	}
	return " on " + host
}
