package observe

// MaxTruncations limits the truncations in the report of a node. Those at risk come first.
const MaxTruncations = 100

// Truncation describes records of a replica that the leader of its partition lacks.
type Truncation = struct {
	Topic     string `json:"topic"` // empty if the user may not see the topic
	Partition int32  `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"` // exclusive
	// AtRisk is false if the records are unlikely to have been committed.
	AtRisk bool `json:"at_risk"`
	// Halted means that the replica has not truncated the records, and does not follow its leader.
	// Otherwise Path is the directory with their copy.
	Halted bool   `json:"halted,omitempty"`
	Path   string `json:"path,omitempty"`
}

// Unsendable is an offset from which a leader cannot send its log to followers.
type Unsendable = struct {
	Topic     string `json:"topic"` // empty if the user may not see the topic
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Reason    string `json:"reason"`
}

func hideTruncatedTopics(list []Truncation, hidden func(topic string) bool) {
	for i := range list {
		if t := &list[i]; hidden(t.Topic) {
			t.Topic, t.Path = "", ""
		}
	}
}
