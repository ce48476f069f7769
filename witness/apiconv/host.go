package apiconv

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// Signal converts a stored value to [api.Signal].
func Signal(in host.Signal) api.Signal {
	return api.Signal{
		Kind:    in.Kind,
		Witness: in.Witness,
		Down:    in.Down,
		Index:   in.Index,
		Detail:  in.Detail,
	}
}

// FencePath converts a stored value to [api.FencePath].
func FencePath(in host.FencePath) api.FencePath {
	return api.FencePath{
		Device:      in.Device,
		Witness:     in.Witness,
		Ready:       in.Ready,
		Index:       in.Index,
		Detail:      in.Detail,
		FromAttempt: in.FromAttempt,
	}
}

// DeviceTrust converts a stored value to [api.DeviceTrust].
func DeviceTrust(in host.DeviceTrust) api.DeviceTrust {
	return api.DeviceTrust{
		Device:      in.Device,
		ReportedOn:  in.ReportedOn,
		FollowsHost: in.FollowsHost,
		WrongReason: in.WrongReason,
		Witness:     in.Witness,
		Index:       in.Index,
	}
}
