package format

// A record of Protobuf names a nested message by its position, and clients disagree whether the
// entry of a map has one. So the positions of a schema depend on the Origin of its text.

// An Origin says where the text of a schema comes from. The nodes exchange the numbers.
type Origin uint8

// The origins.
const (
	// FromAnyClient counts the entries of maps, as protoc does.
	FromAnyClient Origin = iota
	// FromRegistry is a stored text.
	FromRegistry
	// FromJava counts the messages that the text declares, which may include entries.
	FromJava
	// FromJavaNormalizing counts no entries. It is Java with normalize.schemas=true.
	FromJavaNormalizing
	// FromJavaScript counts no entries in a descriptor.
	FromJavaScript
)

// A Fit says how the positions of two schemas with one Key agree. A higher value is a better one.
type Fit uint8

// The fits.
const (
	// OtherPositions means that a reader would take some records for other messages.
	OtherPositions Fit = iota
	// OtherPositionsOfNonRecords means the same, but only for messages that are seldom or never the
	// records of the subject, such as the types of fields.
	OtherPositionsOfNonRecords
	// UnknownPositions means that the sender may have moved the fields before the nested messages.
	UnknownPositions
	// AmbiguousPositions means that the stored text has several readings, and that one of them fits.
	AmbiguousPositions
	// SamePositions means that all readers take each record for the message that was written.
	SamePositions
)

// Positioned is a Schema whose records name a message by its position.
type Positioned interface {
	// HasDisputedPositions reports whether the positions can depend on the Origin. If they cannot,
	// all schemas with the same Key have the same positions.
	HasDisputedPositions() bool
	// Fit compares the positions with those of a stored schema with the same Key. The name of
	// the subject may tell which messages are records.
	Fit(stored Schema, subject string) Fit
}
