package fuzz

import (
	"testing"
	"time"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/security/sasl"
)

func FuzzSASLMessages(f *testing.F) {
	f.Add(byte(0), []byte("\x00alice\x00secret"), []byte{})
	for m := byte(1); m <= 2; m++ {
		f.Add(m, []byte("n,,n=alice,r=nonce"), []byte("c=biws,r=nonce,p=AAAA"))
		f.Add(m, []byte("n,a=al=2Cice,n=al=2Cice,r=nonce,tokenauth=false"), []byte("c=biws,r=nonce,x=1,p="))
	}
	f.Add(byte(3), []byte("n,a=alice,\x01auth=Bearer a.b.c\x01k=v\x01\x01"), []byte("\x01"))
	blind.Fuzz(f, SASLMessages)
}

func FuzzSASLToken(f *testing.F) {
	now := time.Unix(1_800_000_000, 0)
	f.Add(string(sasl.UnsignedToken("alice", now, now.Add(time.Minute))))
	f.Add("eyJhbGciOiJFUzI1NiIsImtpZCI6IjEifQ.eyJzdWIiOiJhIn0.AAAA")
	f.Add("..")
	blind.Fuzz(f, SASLToken)
}

func FuzzJAASLine(f *testing.F) {
	for _, m := range sasl.Mechanisms {
		f.Add(sasl.Example(m))
	}
	f.Add("a.B required x='a\\101\\n\"' // c\n y=\"\\\\\" /* d */;")
	f.Add("KafkaServer { " + sasl.Example(sasl.Plain) + " };\nClient { a optional; }")
	blind.Fuzz(f, JAASLine)
}

func FuzzLoginFrames(f *testing.F) {
	stopBrokerAfter(f)
	versions := []byte{0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff}
	handshake := func(version byte) []byte {
		return append([]byte{0, 17, 0, version, 0, 0, 0, 2, 0xff, 0xff, 0, 5}, "PLAIN"...)
	}
	f.Add(versions, handshake(1))
	f.Add(handshake(0), []byte("\x00alice\x00secret"))
	f.Add(handshake(1), append([]byte{0, 36, 0, 0, 0, 0, 0, 3, 0xff, 0xff, 0, 0, 0, 13}, "\x00alice\x00secret"...))
	f.Add([]byte{}, []byte{0, 3})
	blind.Fuzz(f, LoginFrames)
}
