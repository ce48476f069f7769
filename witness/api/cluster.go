package api

// Cluster is the field "cluster" of the response to GET /v1/clusters/{name}.
type Cluster struct {
	Name  string `json:"name"`
	Epoch uint64 `json:"epoch"` // Epoch is a counter that increases with every promotion.
	// Primary is the name of the primary member, or "" if there is none.
	Primary string          `json:"primary,omitempty"`
	Mode    ReplicationMode `json:"mode,omitempty"` // Mode is set only for lease clusters.
}
