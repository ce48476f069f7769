package witness

import (
	"fmt"
	"slices"
	"strings"
)

// Impairment says why a witness cannot be relied on. It may answer all the same: a
// witness that stores nothing of the log gives no decision its vote, and learns of none.
// It is what one witness knows of another now, and never part of the state.
type Impairment struct {
	Witness string `json:"witness"`
	Cause   string `json:"cause"`            // stable id, one of those below
	Why     string `json:"why"`              // completes a sentence that begins with the name of the witness
	Peer    string `json:"peer,omitempty"`   // ImpairedAddress, ImpairedMove: where it is now, host:port; "" if nobody knows
	Detail  string `json:"detail,omitempty"` // the error, as the witness has it that met it
}

// Causes of an impairment.
const (
	ImpairedDiskFull    = "disk-full"   // a write failed for want of room, or the next one soon will
	ImpairedDisk        = "disk"        // a write failed, or the file system takes none
	ImpairedMove        = "move"        // it was started at another address, and is refused there
	ImpairedAddress     = "address"     // it is not where the others look for it
	ImpairedUnreachable = "unreachable" // it reaches the others, and they do not reach it
	ImpairedCertificate = "certificate" // its certificate has ended, or is another authority's
	ImpairedRefused     = "refused"     // another witness refuses to talk to it
	ImpairedWiped       = "wiped"       // it has come back with an empty or another data directory
	ImpairedStopped     = "stopped"     // its machine answers, and no witness runs there
	ImpairedRolledBack  = "rolled-back" // it was put back to an earlier state, and asks before it votes
	ImpairedBehind      = "behind"      // it answers, and has not stored what was decided
)

// Text is the impairment in one sentence.
func (i *Impairment) Text() string { return i.Witness + " " + i.Why }

// Do is the way back, step by step.
func (i *Impairment) Do() []Remedy {
	name := i.Witness
	doctor := Remedy{Text: "this says more:", On: name, Run: "witnessctl doctor"}
	switch i.Cause {
	case ImpairedDiskFull:
		return []Remedy{
			{Text: "remove what nobody needs there; this shows what is largest:", On: name, Run: "du -xh / | sort -h | tail -20"},
			{Text: "if the witness has stopped for that:", On: name, Run: "systemctl restart witnessd"},
		}
	case ImpairedDisk:
		return []Remedy{{Text: "the kernel says more; replace the disk:", On: name, Run: "dmesg --level=err,warn"}}
	case ImpairedMove:
		return []Remedy{{Text: "give " + name + " its old address back, or a free one at which the others reach its peer port; they follow by themselves, as this shows:", Run: "witnessctl member list"}}
	case ImpairedAddress:
		to := i.Peer
		if to == "" {
			to = "HOST:PORT"
		}
		return []Remedy{{Text: "tell the others where it is now:", Run: "witnessctl member update " + name + " " + to}}
	case ImpairedUnreachable:
		return []Remedy{{Text: "let the other witnesses through to its peer port: a firewall, or the network, keeps them out. This says whether it listens:", On: name, Run: "ss -lntp"}, doctor}
	case ImpairedCertificate:
		return []Remedy{
			{Text: "this says which certificate, and whether its clock is right:", On: name, Run: "witnessd doctor"},
			{Text: "put a renewed one in its place, or give the machine a new certificate with an invitation:", Run: "witnessctl member invite"},
		}
	case ImpairedRolledBack:
		return []Remedy{
			{Text: "start the witnesses that it waits for; it takes part again by itself as soon as they have answered"},
			{Text: "if only its generation ID has changed, and you know that nobody has restored its machine: start it with `hardware: {ignore_generation: true}` in its witnessd.yaml"},
			{Text: "only if those that it waits for are lost for good, stop the rest and let one go on alone; better one that was not put back than this one:", On: name, Run: "witnessd recover --config /etc/quorate/witnessd.yaml --i-have-lost NAME,NAME"},
		}
	case ImpairedWiped:
		return []Remedy{
			{Text: "if its disk is only not mounted, mount it and start the witness again. Otherwise take it out:", Run: "witnessctl member remove " + name + " --reason 'it has lost its log'"},
			{Text: "then stop witnessd there, move its configuration and data folders aside (an appliance: factory-reset), and let it join under a new name (copy your own settings, such as DNS keys, afterwards); this prints how:", Run: "witnessctl member invite"},
		}
	case ImpairedRefused:
		return []Remedy{{Text: "do what that says:", On: name, Run: "witnessctl doctor"}}
	}
	return Awaken(name)
}

// impairment returns why a witness cannot be relied on, if that is known.
func (v View) impairment(name string) *Impairment {
	for i := range v.Impaired {
		if v.Impaired[i].Witness == name {
			return &v.Impaired[i]
		}
	}
	return nil
}

// Able returns the living witnesses that can be relied on. Whoever looks is always one
// of them, and the first: it decides, or nobody does.
func (v View) Able() []string {
	out := make([]string, 0, len(v.Alive))
	for i, name := range v.Alive {
		if i == 0 || v.impairment(name) == nil {
			out = append(out, name)
		}
	}
	return out
}

// Ability says whether a witness can be relied on, and the cause if it cannot.
func (v View) Ability(name string) (able bool, cause string) {
	if i := v.impairment(name); i != nil {
		return false, i.Cause
	}
	if !slices.Contains(v.Alive, name) {
		return false, "silent"
	}
	return true, ""
}

// lame returns the voters that cannot be relied on: those that are silent for a reason
// that nobody knows, and the impairments of the others.
func (v View) lame() (silent []string, impaired []Impairment) {
	for _, name := range v.Voters {
		switch i := v.impairment(name); {
		case i != nil:
			impaired = append(impaired, *i)
		case !slices.Contains(v.Alive, name):
			silent = append(silent, name)
		}
	}
	return silent, impaired
}

// reliable counts the witnesses that can be relied on.
func reliable(able, voters int, impaired []Impairment) string {
	if len(impaired) == 0 {
		return fmt.Sprintf("%d of %d witnesses %s alive", able, voters, is(able))
	}
	return fmt.Sprintf("%d of %d witnesses can be relied on", able, voters)
}

// reasons says what ails the others.
func reasons(impaired []Impairment) string {
	var why strings.Builder
	for i := range impaired {
		why.WriteString("; " + impaired[i].Text())
	}
	return why.String()
}

// wayBack is the way back of witnesses that cannot be relied on.
func wayBack(silent []string, impaired []Impairment) []Remedy {
	var out []Remedy
	for i := range impaired {
		out = append(out, impaired[i].Do()...)
	}
	return append(out, Awaken(silent...)...)
}
