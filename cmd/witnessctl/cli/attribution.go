package cli

import (
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"quorate/witness"
	"quorate/witness/httpapi"
)

// silent are the commands that change something and take nothing but who, why and the
// ticket: they have no flags of their own for that.
var silent = []string{"witnessctl member move-leader", "witnessctl upgrade", "witnessctl appliance set"}

// accountable gives every command that changes something the flags --by, --reason and
// --ticket, as far as it does not have them.
func accountable(c *cobra.Command) {
	for _, sub := range c.Commands() {
		accountable(sub)
	}
	flags := c.Flags()
	if flags.Lookup("by") == nil && flags.Lookup("reason") == nil && !slices.Contains(silent, c.CommandPath()) {
		return
	}
	if flags.Lookup("by") == nil {
		flags.String("by", defaultBy(), "who asks, for the record")
	}
	if flags.Lookup("reason") == nil {
		flags.String("reason", "", "why, for the record")
	}
	flags.String("ticket", "", "number of the change or incident that it belongs to, for the record")
}

// signs takes from the flags in whose name a command is. Whoever is known to the
// witnesses is named only if they say so: user and host of this machine add nothing.
func (a *app) signs(c *cobra.Command) {
	flags := c.Flags()
	if flags.Lookup("ticket") == nil {
		return
	}
	known := a.identity.token != "" || a.identity.cert != ""
	if by := flags.Lookup("by"); known && !by.Changed {
		_ = by.Value.Set("") // a string takes any text
	}
	value := func(name string) string { return strings.Join(strings.Fields(flags.Lookup(name).Value.String()), " ") }
	a.who = &witness.Attribution{By: value("by"), Reason: value("reason"), Ticket: value("ticket")}
}

// attribute puts it into a request. A command that cannot say in whose name it is would be
// a fault of ours, which a test finds; nobody's failover waits for that.
func (a *app) attribute(req *http.Request) {
	if a.who == nil {
		return
	}
	for name, value := range map[string]string{httpapi.HeaderBy: a.who.By, httpapi.HeaderReason: a.who.Reason, httpapi.HeaderTicket: a.who.Ticket} {
		if value != "" {
			req.Header.Set(name, value)
		}
	}
}

// told is what the text of an event leaves out of who gave the command behind it.
func told(ev *witness.Event) string {
	if ev.Who == nil {
		return ""
	}
	out := ""
	if by := ev.Who.String(); by != "" && !strings.Contains(ev.Text, by) {
		out += ", by " + by
	}
	if why := ev.Who.Reason; why != "" && !strings.Contains(ev.Text, why) {
		out += ": " + why
	}
	if t := ev.Who.Ticket; t != "" && !strings.Contains(ev.Text, t) {
		out += " [" + t + "]"
	}
	return out
}
