package login

// A Principal is the identity for which a request is authorized. Kafka writes it as Type:Name, such
// as User:alice.
type Principal struct {
	Type string // "User" for every identity that a listener of this broker establishes
	Name string
}

// userType is the type of all principals that SASL and client certificates establish.
const userType = "User"

// Anonymous is the principal of a connection with neither SASL nor a client certificate.
var Anonymous = Principal{Type: userType, Name: "ANONYMOUS"}

// User returns the principal of a user.
func User(name string) Principal { return Principal{Type: userType, Name: name} }

// String returns Type:Name.
func (p Principal) String() string { return p.Type + ":" + p.Name }
