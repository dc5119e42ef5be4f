package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/wire/record"
)

// prepared holds the batches that a run compresses before it begins. Compressing a batch costs
// more than all the broker's work on it, so a generator that compressed every batch would measure
// itself. A compressed batch cannot be patched, so the producers send these batches repeatedly, and
// change only the header, which is not compressed.
//
// The header identifies the use of a batch. An idempotent producer has its real id and sequence
// there. Any other producer writes its number into the epoch, and the number of the first record
// into the sequence, because brokers keep these fields also without a producer id. The header thus
// shows when a batch is lost, repeated or late.
//
// Producer, partition and number determine the content, in the same way in each shard. Its records
// have a stamp with preparedProducer, their number among all prepared records, and no due time. So
// they show when they are in the wrong batch. Due times reach the consumers through a dueLog.
//
// The struct is read-only after the producers have connected.
type prepared struct {
	batches []preparedBatch
	// lists has the batches for each partition, as a range of batches. Without keys all partitions
	// share one list.
	lists [][2]int
	// order has the partitions of the drawn keys, which the producers follow. It is nil without keys.
	order []int32

	records               int64 // records in a batch
	producers, partitions int64
	owners                map[int64]owner // by producer id
}

type preparedBatch struct {
	record.Batch
	payload int64 // size of keys and values
}

// owner is the producer that has a producer id. A backlog is produced under another id, so the
// sequence of the later id begins after the records of the backlog.
type owner struct {
	log       *sentLog
	isBacklog bool
}

const preparedProducer = -1

const (
	// preparedBytes is the usual size of all batches before compression. Text is still larger than
	// the CPU's cache afterwards, so the repetitions do not make the work cheaper than real traffic.
	preparedBytes = 128 << 20
	// usualBatches limits the time that the preparation of very small batches takes.
	usualBatches = 1 << 17
	// drawsPerKey is the number of records for each key that represents the distribution of the keys.
	drawsPerKey = 256
	// collectEvery is the payload after which the preparation collects its garbage. Otherwise the heap
	// would grow to twice the size of the batches, which Needs counts once.
	collectEvery = 4 << 20

	// These limits apply if the keys or the lines of a file need more than the usual size.
	mostPreparedBytes   = 3 * preparedBytes
	mostPreparedBatches = 4 * usualBatches
)

// preparation says how many batches a run prepares.
type preparation struct {
	batches int
	bytes   float64 // before compression
	// obstacle names the flag because of which batches are compressed during the run instead.
	obstacle string
}

func (s *Spec) planPreparation(w *workload, shard Shard) preparation {
	if s.Codec == "none" {
		return preparation{}
	}
	records, size := float64(s.BatchRecords), w.sizes.Mean()
	if w.lines != nil {
		size += float64(stampHeaderSize)
	}
	var forKeys float64
	if !w.keys.None() {
		size += keySize
		// Each partition that has keys needs a whole batch.
		forKeys = float64(min(stockKeys, drawsPerKey*w.keys.n))/records + float64(min(int64(s.Partitions), w.keys.n))
	}
	forLines := float64(len(w.lines)) / records
	most := min(mostPreparedBytes/(size*records), mostPreparedBatches)
	switch {
	case s.Mode != "raw":
		return preparation{obstacle: "--mode kgo uses a real client"}
	case shard.Count > 1 && s.Consume == "live":
		return preparation{obstacle: "with --shard, the records have to carry their due times, unless --consume is after"}
	case shard.Count > 1 && s.Idempotent:
		return preparation{obstacle: "with --shard and --idempotent, a consumer does not know the producer ids of the other shards"}
	case !s.Idempotent && s.topics()*s.Producers > math.MaxInt16:
		return preparation{obstacle: "--producers gives more than 32,767 producers, which need --idempotent"}
	case s.BatchRecords == 1 && w.keys.n > stockKeys/16:
		return preparation{obstacle: fmt.Sprintf("--keys has more than %s keys, and --batch-records is 1", text.Thousands(stockKeys/16))}
	case forKeys > most:
		return preparation{obstacle: "the batches for all of --keys would need too much memory"}
	case forLines > most:
		return preparation{obstacle: "--payload-file has too many lines for so few --batch-records"}
	}
	n := max(min(preparedBytes/(size*records), usualBatches), forKeys, forLines)
	if s.Rate > 0 { // the run needs no more batches than it sends
		sent := s.Rate*(s.Warmup+s.Duration).Seconds() + float64(s.Backlog)/w.sizes.Mean()
		n = min(n, sent/records+float64(s.topics()*s.Producers*s.Partitions))
	}
	if forLines > 0 && n > forLines { // each line is equally frequent
		n = math.Floor(n/forLines) * forLines
	}
	return preparation{batches: int(math.Ceil(n)), bytes: n * size * records}
}

// note returns the remark for a run that compresses its batches while it measures, or "".
func (p preparation) note() string {
	if p.obstacle == "" {
		return ""
	}
	return "the generator compresses each batch during the run, which may limit the rate: " + p.obstacle
}

// prepareBatches prepares the batches of the run if it can, and connects the trackers to them.
func (r *run) prepareBatches(ctx context.Context) (err error) {
	plan := r.spec.planPreparation(r.workload, r.setup.Shard)
	if note := plan.note(); note != "" {
		r.setup.Notes = append(slices.Clip(r.setup.Notes), note)
	}
	if plan.batches == 0 {
		return nil
	}
	if r.prepared, err = prepare(ctx, r.spec, r.workload, r.id, plan.batches); err != nil {
		return err
	}
	for _, group := range r.trackers {
		for _, t := range group {
			t.prepared = r.prepared
			if r.spec.Consume != "live" {
				continue
			}
			for i := range t.producers {
				page := &r.sentLogs[int(t.firstProducer)+i].partitions[t.partition]
				page.dues.chunk = cmp.Or(page.dues.chunk, new(dueChunk))
				t.producers[i].dues = page.dues
			}
		}
	}
	return nil
}

// prepare compresses n batches, and a few more with keys, on all cores. The result depends only on
// the spec and the run id.
func prepare(ctx context.Context, s Spec, w *workload, run uint64, n int) (*prepared, error) {
	p := &prepared{
		lists: [][2]int{{0, n}}, records: int64(s.BatchRecords), producers: int64(s.topics() * s.Producers), partitions: int64(s.Partitions),
		owners: map[int64]owner{},
	}
	var stock *keyStock
	if !w.keys.None() {
		stock = drawKeys(s, w.numbered(s.Seed, -1))
		p.order, p.lists = stock.order, nil
		first := 0
		for _, drawn := range stock.partitions {
			share := float64(len(drawn.keys)) / keySize / stockKeys
			next := first + int(math.Ceil(share*float64(n)))
			p.lists = append(p.lists, [2]int{first, next})
			first = next
		}
	}
	p.batches = make([]preparedBatch, p.lists[len(p.lists)-1][1])
	var next, payload atomic.Int64
	var workers sync.WaitGroup
	errs := make([]error, runtime.GOMAXPROCS(0))
	for worker := range errs {
		workers.Go(func() {
			var builder record.Builder
			for ctx.Err() == nil && errs[worker] == nil {
				i := int(next.Add(1) - 1)
				if i >= len(p.batches) {
					return
				}
				p.batches[i], errs[worker] = prepareBatch(s, w, &builder, run, i, p.keysOf(i, stock))
				if size := p.batches[i].payload; payload.Add(size)%collectEvery < size {
					runtime.GC()
				}
			}
		})
	}
	workers.Wait()
	return p, wrap("compress batches with "+s.Codec, errors.Join(ctx.Err(), errors.Join(errs...)))
}

// keysOf returns the keys of batch i. The batches of a partition take its drawn keys in turn.
func (p *prepared) keysOf(i int, stock *keyStock) []byte {
	if stock == nil {
		return nil
	}
	partition, _ := slices.BinarySearchFunc(p.lists, i+1, func(list [2]int, end int) int { return list[1] - end })
	drawn := stock.partitions[partition]
	drawn.next = (i - p.lists[partition][0]) * int(p.records) * keySize % len(drawn.keys)
	return drawn.take(nil, int(p.records))
}

// prepareBatch returns batch i, which continues the lines or the bytes of a file after batch i-1.
func prepareBatch(s Spec, shared *workload, builder *record.Builder, run uint64, i int, keys []byte) (preparedBatch, error) {
	first := i * s.BatchRecords
	w := shared.numbered(s.Seed, -2-i) // the threads of the run have the numbers from 0 on
	values := w.values(s)
	if w.lines != nil {
		w.line = first % len(w.lines)
	}
	if w.data != nil {
		values.at = int(int64(first) * int64(w.sizes.Mean()) % int64(len(w.data)))
	}
	t := newTemplate(s, "", w, values, nil)
	t.builder = builder
	fields := batchFields{producerID: -1, keys: keys, stamp: stamp{run: run, producer: preparedProducer, sequence: int64(first)}}
	frame, err := t.ready(&fields, new(sealer))
	if err != nil {
		return preparedBatch{}, err
	}
	return preparedBatch{slices.Clone(frame[t.at.batch:]), t.payload}, nil
}

// indexOf returns the index of the batch that has a record of a producer in a partition, or -1 if
// no key belongs to that partition. The producers take turns with the batches of a list, as they do
// with the due times, so the lines of a file are sent in their order.
func (p *prepared) indexOf(producer, partition int32, number int64) int {
	list, earlier := p.lists[0], number/p.records // the producer's earlier batches from the list
	if p.order != nil {
		list = p.lists[partition]
	} else { // a producer visits the partitions in turn, from the one with its own number on
		earlier = earlier*p.partitions + (int64(partition)+p.partitions-int64(producer)%p.partitions)%p.partitions
	}
	turn := earlier*p.producers + int64(producer)
	if list[0] == list[1] {
		return -1
	}
	return list[0] + int(turn%int64(list[1]-list[0]))
}

// load replaces the batch of a template by a prepared one.
func (t *template) load(b preparedBatch) {
	t.frame = append(t.frame[:t.at.batch], b.Batch...)
	be.PutUint32(t.frame[t.at.length:], uint32(len(b.Batch)))
	putSize(t.frame)
	t.payload = b.payload
}
