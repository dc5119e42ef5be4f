package fuzz

import (
	"bytes"
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/testing/legacytest"
)

func FuzzLegacyDecode(f *testing.F) {
	records := []legacytest.Record{
		{Offset: 5, Timestamp: recordNow, Key: []byte("key"), Value: bytes.Repeat([]byte("value"), 20)},
		{Offset: 7, Timestamp: recordNow - 4, Value: []byte{}},
		{Offset: 8, Timestamp: recordNow + 1, Key: []byte("key")},
	}
	for codec := int8(legacytest.None); codec <= legacytest.LZ4; codec++ {
		f.Add(legacytest.Append(nil, legacytest.Set{Codec: codec}, records...))
		f.Add(legacytest.Append(nil, legacytest.Set{Magic: 1, Codec: codec}, records...))
		f.Add(legacytest.Append(nil, legacytest.Set{Magic: 1, Codec: codec, AppendTime: recordNow}, records...))
	}
	blind.Fuzz(f, LegacyDecode)
}
