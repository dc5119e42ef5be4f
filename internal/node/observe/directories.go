package observe

// Directory is a log directory of a node, with its contents other than replicas. DescribeLogDirs
// lists those.
type Directory struct {
	Path     string `json:"path"`
	Metadata bool   `json:"metadata"` // the directory has the metadata log
	Journal  bool   `json:"journal"`
	// Certificates reports that it has the files of `millrace server --secure`.
	Certificates bool `json:"certificates"`
	// Departures counts the replicas that have moved away, and whose new place the controller may not
	// know yet.
	Departures int `json:"departures"`
	// Strays counts the partition directories that belong to no replica of the node.
	Strays int `json:"strays"`
	// Unread reports that the directory could not be listed. Only Path and Metadata are set then.
	Unread bool `json:"unread,omitempty"`
}

// Refusal is a limit of a machine that keeps a broker from using the files of some partitions.
type Refusal struct {
	Cause  string `json:"cause"`
	Remedy string `json:"remedy"`
}
