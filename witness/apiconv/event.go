package apiconv

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
)

// Event converts a stored audit event to [api.Event], and renders its message as text.
func Event(in *entry.Event) *api.Event {
	if in == nil {
		return nil
	}
	return &api.Event{
		Seq:         in.Seq,
		Index:       in.Index,
		Time:        Time(in.Wall),
		Kind:        in.Kind,
		Severity:    in.Severity,
		Cluster:     in.Cluster,
		Host:        in.Host,
		Epoch:       in.Epoch,
		Rule:        in.Rule,
		Request:     in.Request,
		Execution:   in.Execution,
		Action:      in.Action,
		By:          in.By,
		Attribution: convertOptional(in.Attribution, Attribution),
		Code:        in.Message.Code(),
		Fields:      in.Message.Fields(),
		Text:        in.Text(),
		Hash:        in.Hash,
	}
}

// Attribution converts a stored value to [api.Attribution].
func Attribution(in entry.Attribution) api.Attribution {
	return api.Attribution{
		Principal:   in.Principal,
		By:          in.By,
		Reason:      in.Reason,
		Ticket:      in.Ticket,
		RequestID:   in.RequestID,
		TraceParent: in.TraceParent,
		Accounts:    string(in.Accounts),
	}
}

// CollectorStatus converts a stored value to [api.CollectorStatus].
func CollectorStatus(in *audit.RecordForwardProgress) *api.CollectorStatus {
	if in == nil {
		return nil
	}
	return &api.CollectorStatus{
		Collector: in.Collector,
		Seq:       in.Seq,
		Stage:     in.Stage,
		Text:      in.Reason,
	}
}
