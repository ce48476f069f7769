package main

import (
	"quorate/witness"
	"quorate/witness/alert"
	"quorate/witness/alert/watch"
)

// openAlerts connects what finds conditions with what tells of them.
func (p *parts) openAlerts() error {
	p.watcher = &watch.Watcher{Node: p.node, Conditions: func(witness.View) []alert.Condition { return nil }}
	return nil
}
