package fuzz

import (
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/wire"
)

func FuzzPeerFrame(f *testing.F) {
	data := peer.Header{Kind: peer.Data, Handle: 7, LeaderEpoch: 3, Length: 61, BaseOffset: 5, Detail: 2}
	refused := peer.Header{Kind: peer.Refused, Code: wire.FencedLeaderEpoch, Handle: 1}
	piece := peer.Header{Kind: peer.Piece, Length: 61}
	for _, seed := range [][]byte{
		append(data.Append(nil), make([]byte, 61)...),
		refused.Append(nil),
		append(piece.Append(nil), make([]byte, 61)...),
		peer.AppendWant(nil, peer.Header{Kind: peer.Want, Handle: 7}, wire.UUID{1}, 5),
		peer.AppendHello(nil, &peer.Identity{ClusterID: "cluster", Follower: 2, BrokerEpoch: 9, Leader: 1}),
		peer.AppendSubscribe(nil, 7, 3, &peer.Position{Partition: 5, LastFetchedEpoch: -1, LogEnd: 12, FlushedTo: 11}),
		peer.AppendEntries(nil, peer.Ack, []peer.Entry{{Handle: 7, LeaderEpoch: 3, End: 12, Other: 11}, {Handle: 8}}),
		peer.AppendEntries(nil, peer.Marks, []peer.Entry{{Handle: 7, LeaderEpoch: 3, End: 12}}),
	} {
		f.Add(seed)
	}
	blind.Fuzz(f, PeerFrame)
}
