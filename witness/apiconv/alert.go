package apiconv

import (
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// Alert converts a stored value to [api.Alert].
func Alert(in *alert.Alert) *api.Alert {
	if in == nil {
		return nil
	}
	return &api.Alert{
		ID:               in.ID,
		Version:          in.Version,
		RootCause:        in.RootCause,
		Severity:         in.Severity,
		Rank:             in.Rank,
		Flapping:         in.Flapping,
		Conditions:       Slice(in.Conditions, Condition),
		Subjects:         in.Subjects,
		Clusters:         in.Clusters,
		Tiers:            in.Tiers,
		Since:            Time(in.Since),
		RaisedAt:         Time(in.RaisedAt),
		ResolvedAt:       Time(in.ResolvedAt),
		Notification:     in.Notification,
		NotificationType: in.NotificationType,
		Stages:           Slice(in.Stages, AlertStage),
		Ack:              AlertAck(in.Ack),
		Deliveries:       Slice(in.Deliveries, AlertDelivery),
	}
}

// Condition converts a stored value to [api.Condition].
func Condition(in alert.Condition) api.Condition {
	return api.Condition{
		Kind:         in.Kind,
		Subject:      in.Subject,
		Cluster:      in.Cluster,
		Host:         in.Host,
		Witness:      in.Witness,
		DNS:          in.DNS,
		Site:         in.Site,
		Tier:         in.Tier,
		Affects:      in.Affects,
		AffectsTiers: in.AffectsTiers,
		Severe:       in.Severe,
		Text:         in.Text,
		IfIgnored:    in.IfIgnored,
		NextSteps:    in.NextSteps,
		Causes:       in.Causes,
		SuppressedBy: in.SuppressedBy,
		Severity:     in.Severity,
		Alert:        in.Alert,
		Since:        Time(in.Since),
	}
}

// AlertStage converts a stored value to [api.AlertStage].
func AlertStage(in alert.Stage) api.AlertStage {
	return api.AlertStage{
		Kind:         in.Kind,
		Severity:     in.Severity,
		Cluster:      in.Cluster,
		Site:         in.Site,
		Tier:         in.Tier,
		Notification: in.Notification,
		Time:         Time(in.Wall),
	}
}

// AlertAck converts a stored value to [api.AlertAck].
func AlertAck(in *alert.Ack) *api.AlertAck {
	if in == nil {
		return nil
	}
	return &api.AlertAck{
		Who:          Attribution(in.Who),
		Notification: in.Notification,
		Time:         Time(in.Wall),
	}
}

// AlertDelivery converts a stored value to [api.AlertDelivery].
func AlertDelivery(in alert.Delivery) api.AlertDelivery {
	return api.AlertDelivery{
		Receiver:         in.Receiver,
		LastDue:          in.LastDue,
		LastDelivered:    in.LastDelivered,
		FirstDelivered:   in.FirstDelivered,
		Via:              in.Via,
		FirstDeliveredAt: Time(in.FirstDeliveredAt),
		LastDeliveredAt:  Time(in.LastDeliveredAt),
	}
}

// CheckStatus converts a stored value to [api.CheckStatus].
func CheckStatus(in alert.CheckStatus) api.CheckStatus {
	return api.CheckStatus{
		Name:    in.Name,
		Driver:  in.Driver,
		Cluster: in.Cluster,
		Verdict: in.Verdict,
		Results: Slice(in.Results, CheckResult),
		Storage: in.Storage,
	}
}

// CheckResult converts a stored value to [api.CheckResult]. The stored times are in Unix seconds.
func CheckResult(in alert.CheckResult) api.CheckResult {
	return api.CheckResult{
		Witness:      in.Witness,
		OK:           in.OK,
		Text:         in.Text,
		Age:          in.Age,
		Duration:     in.Duration,
		FailingFor:   in.FailingFor,
		Expiring:     in.Expiring,
		Refused:      in.Refused,
		Expires:      Time(1000 * in.Expires),
		LastBackupAt: Time(1000 * in.LastBackupAt),
	}
}

// LagHistory converts a stored value to [api.LagHistory].
func LagHistory(in alert.LagHistory) api.LagHistory {
	return api.LagHistory{
		Step:   in.Step,
		Series: Slice(in.Series, LagSeries),
	}
}

// LagSeries converts a stored value to [api.LagSeries].
func LagSeries(in alert.LagSeries) api.LagSeries {
	return api.LagSeries{
		Member: in.Member,
		Points: Slice(in.Points, convertLagPoint),
	}
}

// convertLagPoint converts a stored pair of a time in Unix milliseconds and a replication lag.
func convertLagPoint(in [2]int64) api.LagPoint { return api.LagPoint{Time: Time(in[0]), Lag: in[1]} }
