package kerberos

import (
	"strconv"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/oiweiwei/gokrb5.fork/v9/asn1tools"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// These are the outer messages of RFC 4120, section 5, each up to the last field that this package
// uses. The library has them, too, but its package links encoding/gob, whose initialisation would
// delay each start of the program. The tests make their messages with the library.

// APPLICATION tags. The tag of a message is also the value of its field Kind.
const (
	ticketTag        = 1
	ticketContentTag = 3
	asRequestTag     = 10
	asReplyTag       = 11
	tgsRequestTag    = 12
	tgsReplyTag      = 13
	apRequestTag     = 14
	apReplyTag       = 15
	asReplyPartTag   = 25
	tgsReplyPartTag  = 26
	apReplyPartTag   = 27
	errorTag         = 30
)

const protocolVersion = 5

type sealedTicket struct {
	Version int                 `asn1:"explicit,tag:0"`
	Realm   string              `asn1:"generalstring,explicit,tag:1"`
	Server  types.PrincipalName `asn1:"explicit,tag:2"`
	Content types.EncryptedData `asn1:"explicit,tag:3"`
}

type ticketContent struct {
	Flags     asn1.BitString      `asn1:"explicit,tag:0"`
	Key       types.EncryptionKey `asn1:"explicit,tag:1"`
	Realm     string              `asn1:"generalstring,explicit,tag:2"`
	Client    types.PrincipalName `asn1:"explicit,tag:3"`
	Transited asn1.RawValue       `asn1:"explicit,tag:4"`
	AuthTime  time.Time           `asn1:"generalized,explicit,tag:5"`
	StartTime time.Time           `asn1:"generalized,explicit,optional,tag:6"`
	EndTime   time.Time           `asn1:"generalized,explicit,tag:7"`
}

func (t *ticketContent) client() principal { return principalOf(t.Client, t.Realm) }

type apRequest struct {
	Version       int                 `asn1:"explicit,tag:0"`
	Kind          int                 `asn1:"explicit,tag:1"`
	Options       asn1.BitString      `asn1:"explicit,tag:2"`
	Ticket        asn1.RawValue       `asn1:"explicit,tag:3"`
	Authenticator types.EncryptedData `asn1:"explicit,tag:4"`
}

type apReply struct {
	Version int                 `asn1:"explicit,tag:0"`
	Kind    int                 `asn1:"explicit,tag:1"`
	Part    types.EncryptedData `asn1:"explicit,tag:2"`
}

type apReplyPart struct {
	Time         time.Time           `asn1:"generalized,explicit,tag:0"` // time of the authenticator
	Microseconds int                 `asn1:"explicit,tag:1"`
	Subkey       types.EncryptionKey `asn1:"optional,explicit,tag:2"`
	Sequence     int64               `asn1:"optional,explicit,tag:3"`
}

type kdcRequest struct {
	Version int                  `asn1:"explicit,tag:1"`
	Kind    int                  `asn1:"explicit,tag:2"`
	Proof   types.PADataSequence `asn1:"explicit,optional,tag:3"`
	Body    kdcRequestBody       `asn1:"explicit,tag:4"`
}

type kdcRequestBody struct {
	Options asn1.BitString      `asn1:"explicit,tag:0"`
	Client  types.PrincipalName `asn1:"explicit,optional,tag:1"`
	Realm   string              `asn1:"generalstring,explicit,tag:2"`
	Server  types.PrincipalName `asn1:"explicit,tag:3"`
	Till    time.Time           `asn1:"generalized,explicit,tag:5"`
	Nonce   int64               `asn1:"explicit,tag:7"`
	Types   []int32             `asn1:"explicit,tag:8"`
}

type kdcReply struct {
	Version int                  `asn1:"explicit,tag:0"`
	Kind    int                  `asn1:"explicit,tag:1"`
	Hints   types.PADataSequence `asn1:"explicit,optional,tag:2"`
	Realm   string               `asn1:"generalstring,explicit,tag:3"`
	Client  types.PrincipalName  `asn1:"explicit,tag:4"`
	Ticket  asn1.RawValue        `asn1:"explicit,tag:5"`
	Part    types.EncryptedData  `asn1:"explicit,tag:6"`
}

type kdcReplyPart struct {
	Key          types.EncryptionKey `asn1:"explicit,tag:0"`
	LastRequests asn1.RawValue       `asn1:"explicit,tag:1"`
	Nonce        int64               `asn1:"explicit,tag:2"`
	KeyEnd       time.Time           `asn1:"generalized,explicit,optional,tag:3"`
	Flags        asn1.BitString      `asn1:"explicit,tag:4"`
	AuthTime     time.Time           `asn1:"generalized,explicit,tag:5"`
	StartTime    time.Time           `asn1:"generalized,explicit,optional,tag:6"`
	EndTime      time.Time           `asn1:"generalized,explicit,tag:7"`
	RenewTill    time.Time           `asn1:"generalized,explicit,optional,tag:8"`
	Realm        string              `asn1:"generalstring,explicit,tag:9"`
	Server       types.PrincipalName `asn1:"explicit,tag:10"`
}

type errorReply struct {
	Version            int                 `asn1:"explicit,tag:0"`
	Kind               int                 `asn1:"explicit,tag:1"`
	ClientTime         time.Time           `asn1:"generalized,optional,explicit,tag:2"`
	ClientMicroseconds int                 `asn1:"optional,explicit,tag:3"`
	Time               time.Time           `asn1:"generalized,explicit,tag:4"`
	Microseconds       int                 `asn1:"explicit,tag:5"`
	Code               int32               `asn1:"explicit,tag:6"`
	ClientRealm        string              `asn1:"generalstring,optional,explicit,tag:7"`
	Client             types.PrincipalName `asn1:"optional,explicit,tag:8"`
	Realm              string              `asn1:"generalstring,explicit,tag:9"`
	Server             types.PrincipalName `asn1:"explicit,tag:10"`
	Text               string              `asn1:"generalstring,optional,explicit,tag:11"`
	Data               []byte              `asn1:"optional,explicit,tag:12"`
}

// encode returns a message with its tag.
func encode(tag int, message any) ([]byte, error) {
	b, err := asn1.Marshal(message)
	if err != nil {
		return nil, errCipher
	}
	return asn1tools.AddASNAppTag(b, tag), nil
}

// decode reports whether the bytes are a message with the tag, and fills the message.
func decode(b []byte, tag int, message any) bool {
	return decodes(func(b []byte) error {
		_, err := asn1.UnmarshalWithParams(b, message, "application,explicit,tag:"+strconv.Itoa(tag))
		return err
	}, b)
}
