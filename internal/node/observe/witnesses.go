package observe

// MaxUnconfirmed limits Node.Unconfirmed, Node.Elections and Node.ShortLogs.
const MaxUnconfirmed = 1000

// Replica names a replica of the reporting node.
type Replica = struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

// Election is a comparison of logs that waits.
type Election = struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Reason    string  `json:"reason"` // a meta.ElectionReason
	Awaited   []int32 `json:"awaited"`
	IsLimited bool    `json:"limited"` // the wait ends by itself
}
