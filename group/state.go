package group

// State is the state of a group in its rebalance. A classic group has these states:
//
//	Empty --join--> PreparingRebalance --all joined, or time-out--> CompletingRebalance
//	PreparingRebalance --no member left--> Empty
//	CompletingRebalance --sync of the leader--> Stable
//	CompletingRebalance, Stable --join, leave, or time-out--> PreparingRebalance
//
// A group with epochs is Assigning while its target assignment is older than its epoch. It is then
// Reconciling until all members have reached their targets. NotReady is the state of a streams
// group whose topics are missing. Dead is the state of an unknown group.
type State byte

const (
	Empty State = iota
	PreparingRebalance
	CompletingRebalance
	Stable
	Dead
	Assigning
	Reconciling
	NotReady
)

var stateNames = [...]string{Empty: "Empty", PreparingRebalance: "PreparingRebalance", CompletingRebalance: "CompletingRebalance",
	Stable: "Stable", Dead: "Dead", Assigning: "Assigning", Reconciling: "Reconciling", NotReady: "NotReady"}

// String returns the name that Kafka's tools show.
func (s State) String() string { return stateNames[s] }
