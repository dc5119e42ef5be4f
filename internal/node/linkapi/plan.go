package linkapi

// Plan says what a link would copy, and what would stay behind.
type Plan struct {
	SourceCluster     string         `json:"source_cluster"`
	Login             string         `json:"login"` // the protocol and the user, without secrets
	ReplicationFactor int16          `json:"replication_factor"`
	Topics            []PlannedTopic `json:"topics"`
	Skipped           []Skipped      `json:"skipped,omitempty"`
	Groups            int            `json:"groups"`
	ACLs              int            `json:"acls"`
	// LeftBehind and Warnings hold sentences for the operator.
	LeftBehind []string `json:"left_behind,omitempty"`
	Warnings   []string `json:"warnings,omitempty"`
}

// PlannedTopic is a topic that a link would copy.
type PlannedTopic struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	Offsets    int64  `json:"offsets"` // between the starts and the ends of its logs
}
