package main

import (
	"quorate/witness/alert/condition"
	"quorate/witness/alert/watch"
)

// openAlerts connects what finds conditions with what tells of them.
func (p *parts) openAlerts() error {
	p.table = &condition.Table{}
	p.table.Sources = append(p.table.Sources, condition.Pager)
	p.watcher = &watch.Watcher{Node: p.node, Conditions: p.table.Conditions}
	return nil
}
