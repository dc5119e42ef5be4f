package fuzz

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/millrace/millrace/internal/peer"
)

// PeerFrame decodes any frame of the replication protocol. Encoding the result must give the same
// bytes. The target writes valid checksums into the frame first.
func PeerFrame(t T, p []byte) {
	defer budget(t, len(p), 4<<20)()
	table := crc32.MakeTable(crc32.Castagnoli)
	if len(p) < peer.HeaderSize {
		if _, err := peer.ParseHeader(p); err == nil {
			t.Fatalf("%d bytes are a header", len(p))
		}
		return
	}
	p = bytes.Clone(p)
	binary.BigEndian.PutUint32(p[44:], crc32.Checksum(p[:44], table))
	h, err := peer.ParseHeader(p)
	if err != nil {
		return
	}
	if again := h.Append(nil); !bytes.Equal(again, p[:peer.HeaderSize]) {
		t.Fatalf("%+v is written as %x, it was %x", h, again, p[:peer.HeaderSize])
	}
	body := p[peer.HeaderSize:]
	if len(body) != h.Length || h.Kind == peer.Data || h.Kind == peer.Part || h.Kind == peer.Piece || h.Length == 0 {
		return
	}
	n := len(body) - 4
	binary.BigEndian.PutUint32(body[n:], crc32.Checksum(body[:n], table))
	var again []byte
	switch h.Kind {
	case peer.Hello:
		id, err := peer.ParseHello(body)
		if err != nil {
			return
		}
		again = peer.AppendHello(nil, &id)
	case peer.Subscribe:
		at, err := peer.ParseSubscribe(body)
		if err != nil {
			return
		}
		again = peer.AppendSubscribe(nil, h.Handle, h.LeaderEpoch, &at)
	case peer.Ack, peer.Marks:
		entries, err := peer.ParseEntries(nil, h.Kind, body)
		if err != nil {
			return
		}
		again = peer.AppendEntries(nil, h.Kind, entries)
	case peer.Want:
		topicID, partition, err := peer.ParseWant(body)
		if err != nil {
			return
		}
		again = peer.AppendWant(nil, h, topicID, partition)
	default:
		t.Fatalf("the target does not know the body of %s", h.Kind)
	}
	if !bytes.Equal(again[peer.HeaderSize:], body) {
		t.Fatalf("%s decodes to what is written as %x, it was %x", h.Kind, again[peer.HeaderSize:], body)
	}
}
