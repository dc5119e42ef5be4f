package source

import (
	"testing"

	"github.com/millrace/millrace/internal/node/clusterlink/diff"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func TestATopicIsGoneOnlyIfAllBrokersAgree(t *testing.T) {
	ours := &meta.Topic{Copy: &meta.TopicCopy{SourceID: wire.UUID{1}}}
	same, other := &diff.Topic{ID: wire.UUID{1}}, &diff.Topic{ID: wire.UUID{2}}
	missing, hidden := &diff.Topic{Missing: true}, &diff.Topic{Unreadable: "denied"}
	for i, test := range []struct{ a, b, want *diff.Topic }{
		{missing, missing, missing}, {missing, other, other},
		{missing, same, same}, {other, same, same}, {nil, same, same},
		{missing, hidden, hidden}, {missing, nil, hidden}, {other, nil, hidden},
	} {
		for _, opinions := range [][]*diff.Topic{{test.a, test.b}, {test.b, test.a}} {
			if got := verdictOf(opinions, ours); got.ID != test.want.ID || got.Missing != test.want.Missing || got.Exists() != test.want.Exists() {
				t.Errorf("case %d: the verdict is %+v", i, got)
			}
		}
	}
}
