package observe

// MaxUnconfirmed limits Node.Unconfirmed.
const MaxUnconfirmed = 1000

// Replica names a replica of the reporting node.
type Replica = struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}
