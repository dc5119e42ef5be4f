package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/meta"
)

const skipHint = "restore the intact partitions with --skip-damaged, which all nodes then need; or take the file from another copy of this backup"

// dropBelow lets a copy begin at an offset within its files or at their end, as a trim does.
func (p *partition) dropBelow(offset int64) {
	p.dropReferences()
	p.Start = max(p.Start, min(offset, p.End))
	p.Files = slices.DeleteFunc(slices.Clone(p.Files), func(f file) bool { return f.End <= offset })
	p.Filled = rangesFrom(p.Filled, p.Start)
}

// skipDamaged reads all files, and lets each partition begin after its last damaged one. The earlier
// files cannot stay, because the damaged one may have their transaction markers or tombstones. It
// changes the manifest, which must not be written afterwards.
//
// Each node reads all partitions, so that all nodes get the same result. It describes the changes
// for shape.losses.
func (f *folder) skipDamaged(ctx context.Context, m *manifest) (changes string, err error) {
	f.expect(m.Partitions)
	var buf []byte
	for _, p := range m.Partitions {
		var damage error
		var end int64
		for i := range p.Files {
			if buf, err = f.load(p, &p.Files[i], buf); hasCode(err, "damaged") {
				damage, end = err, p.Files[i].End
			} else if err != nil || ctx.Err() != nil {
				return "", cmp.Or(err, ctx.Err())
			}
		}
		if damage == nil {
			continue
		}
		m.Gaps = append(m.Gaps, fmt.Sprintf("the records of %s below offset %d: %v", p, end, damage))
		changes += fmt.Sprintln(p.TopicID, p.Number, end)
		p.dropBelow(end)
		if p.Topic == meta.TransactionsTopic {
			// Without all decisions, a restore must not abort a transaction that has its marker.
			for _, other := range m.Partitions {
				other.Settled = other.End
			}
			m.Gaps = append(m.Gaps, "the outcome of the last transactions, which may be committed in only some partitions")
		}
	}
	return changes, nil
}
