package console

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/schemareg"
	"github.com/millrace/millrace/wire/record"
)

// A long search is a series of calls, so the page shows its progress and can cancel it.
const (
	scanTime = time.Second // budget of one call
	// A scan is long after unpacedBytes, or if it continues a search. It then rests restFactor
	// times as long as it has worked, so it takes a fifth of one processor and of the disk.
	unpacedBytes = 4 << 20
	restFactor   = 4
)

// offset is an offset from the page, which sends large ones as strings.
type offset int64

func (o *offset) UnmarshalJSON(text []byte) error {
	n, err := strconv.ParseInt(strings.Trim(string(text), `"`), 10, 64)
	*o = offset(n)
	return err
}

// recordQuery asks for a page of records.
type recordQuery struct {
	Topic     string
	TopicID   string `json:"topic_id"` // topic id of the page that Cursor or Floor is from
	Partition *int32
	// Key selects a key. Without Everywhere only the partition that Java's producer chooses is
	// read.
	Key        string
	Everywhere bool
	Text       string
	From       string           // a position from which to read forward; "": backward from the end
	Cursor     map[int32]offset // cursor of the previous page
	Floor      map[int32]offset // Ends of an earlier page, to get only newer records
}

type recordPage struct {
	TopicID      string          `json:"topic_id"`
	Rows         []row           `json:"rows"`
	Cursor       map[int32]int64 `json:"cursor"`
	Ends         map[int32]int64 `json:"ends"`
	Remaining    int64           `json:"remaining"` // offsets behind the cursor; 0 on the last page
	Bytes        int64           `json:"bytes"`     // bytes that were read
	Partitions   int             `json:"partitions"`
	KeyPartition *int32          `json:"key_partition"`
	Problems     []string        `json:"problems"` // problems of partitions that could not be read
	Waiting      bool            `json:"waiting"`  // the scan waits for the bucket; the next call continues
}

// partitionOfKey returns the partition that the default partitioner of Java's producer chooses.
func partitionOfKey(t *kadm.TopicDetail, key []byte) int32 {
	return int32(kgo.StickyKeyPartitioner(nil).ForTopic(t.Topic).Partition(&kgo.Record{Key: key}, len(t.Partitions)))
}

func (c *call) records() (any, error) {
	var q recordQuery
	if err := c.body(&q); err != nil {
		return nil, err
	}
	t, err := c.findTopic(q.Topic)
	if err != nil {
		return nil, err
	}
	page := recordPage{TopicID: t.ID.String(), Cursor: map[int32]int64{}, Ends: map[int32]int64{}, Partitions: len(t.Partitions)}
	if q.TopicID != "" && q.TopicID != page.TopicID {
		if q.Cursor != nil {
			return nil, conflict("new_topic", fmt.Sprintf("topic %q was deleted and created again", t.Topic), "search again")
		}
		q.Floor = nil // all records of the new topic are new
	}
	if q.Key != "" && q.Partition == nil && !q.Everywhere && len(t.Partitions) > 1 {
		page.KeyPartition = new(partitionOfKey(&t, []byte(q.Key)))
		q.Partition = page.KeyPartition
	}
	s := &scan{backward: q.From == "", decodes: c.console.hasRegistry(), filter: filter{[]byte(q.Key), q.Text}}
	if s.parts, err = c.partsOf(&t, &q); err != nil && q.Cursor == nil && c.timedOutInBucket(err, t.Topic) {
		page.Rows = []row{}
		page.Cursor = nil
		page.Waiting = true
		page.Problems = []string{}
		return page, nil
	} else if err != nil {
		return nil, err
	}
	for _, p := range s.parts {
		page.Ends[p.index] = max(p.high, int64(q.Floor[p.index]))
	}
	slot := c.console.reading
	if !s.filter.selectsAll() {
		slot = c.console.searching
	}
	if err := slot.take(c.ctx); err != nil {
		return nil, err
	}
	defer slot.release()
	// The budget begins when each partition has been read once.
	begin, rested := sync.OnceValue(time.Now), time.Now()
	s.spent = func() bool { return time.Since(begin()) > scanTime || c.ctx.Err() != nil }
	s.fetch = func(partition int32, offset int64) ([]fetched, error) {
		if c.links == nil && (s.bytes >= unpacedBytes || (q.Cursor != nil && !s.filter.selectsAll())) {
			c.links = &links{call: c, byBroker: map[int]net.Conn{}}
		}
		worked := time.Since(rested)
		if c.links == nil {
			rested = time.Now()
		} else if worked > 200*time.Microsecond {
			if err := clock.Sleep(c.ctx, min(restFactor*worked, scanTime/4)); err != nil {
				return nil, err
			}
			rested = time.Now()
		}
		return c.fetch(&t, partition, offset)
	}
	page.Rows, page.Bytes = append([]row{}, s.run()...), s.bytes
	for i := range page.Rows {
		c.decode(&page.Rows[i], previewBytes)
	}
	page.Waiting, err = s.waiting, page.addPositions(s, &q)
	return page, err
}

// addPositions notes where each partition continues after a scan, and which ones were not read.
func (page *recordPage) addPositions(s *scan, q *recordQuery) error {
	for _, p := range s.parts {
		low, high := s.rest(p)
		page.Cursor[p.index] = low
		if s.backward {
			page.Cursor[p.index] = high
		}
		switch {
		case errors.Is(p.err, kerr.TopicAuthorizationFailed):
			return fmt.Errorf("%s: %w", q.Topic, p.err)
		case p.err != nil:
			page.Problems = append(page.Problems, fmt.Sprintf("partition %d was not read: %s", p.index, client.Classify(p.err).Message))
			if floor, ok := q.Floor[p.index]; ok && !p.begun {
				page.Ends[p.index] = int64(floor) // the live view asks for these records again
			}
			if !p.begun && p.high == 0 { // its bounds are unknown
				delete(page.Cursor, p.index)
				if old, ok := q.Cursor[p.index]; ok {
					page.Cursor[p.index] = int64(old)
				}
			}
		default:
			page.Remaining += max(high-low, 0)
		}
	}
	page.Problems, _ = firstOf(page.Problems, 5)
	return nil
}

// partsOf returns the offsets that a query covers in each partition.
func (c *call) partsOf(t *kadm.TopicDetail, q *recordQuery) (parts []*part, err error) {
	bounds, err := c.cluster.Bounds(c.ctx, t.Topic)
	if err != nil {
		return nil, err
	}
	if q.Partition != nil {
		b, ok := bounds[t.Topic][*q.Partition]
		if !ok {
			return nil, client.NoSuchPartition(t.Topic, *q.Partition, len(t.Partitions))
		}
		bounds[t.Topic] = map[int32]client.Bounds{*q.Partition: b}
	}
	var from client.Partitions[int64]
	// A time may need the bucket, so only the first page looks it up.
	continues := q.Cursor != nil
	for index := range bounds[t.Topic] {
		_, ok := q.Cursor[index]
		continues = continues && ok
	}
	if q.From != "" && !continues {
		if from, err = c.resolve(q.From, bounds); err != nil {
			return nil, err
		}
	}
	for _, index := range slices.Sorted(maps.Keys(bounds[t.Topic])) {
		b := bounds[t.Topic][index]
		p := &part{index: index, err: b.Err}
		parts = append(parts, p)
		if b.Err != nil {
			continue
		}
		p.low, p.high = max(b.Start, from[t.Topic][index], int64(q.Floor[index])), b.End
		if at, ok := q.Cursor[index]; ok && q.From == "" {
			p.high = min(p.high, int64(at))
		} else if ok {
			p.low = max(b.Start, int64(at))
		}
	}
	return parts, nil
}

// resolve returns the offsets of a position, which is written as for the commands.
func (c *call) resolve(position string, bounds client.Partitions[client.Bounds]) (client.Partitions[int64], error) {
	parsed, err := client.ParsePosition(cmp.Or(strings.TrimSpace(position), "?"), time.Now())
	if err != nil {
		return nil, invalid("%q is not a position: %v", position, err)
	}
	return c.cluster.Resolve(c.ctx, parsed, bounds)
}

// withRecord calls use for the record that the request names. Its bytes are valid during that call.
func (c *call) withRecord(use func(partition int32, r *record.Record, state string)) error {
	partition, err1 := strconv.ParseInt(c.param("partition"), 10, 32)
	at, err2 := strconv.ParseInt(c.param("offset"), 10, 64)
	if err1 != nil || err2 != nil {
		return invalid("partition and offset must be numbers")
	}
	t, err := c.findTopic(c.param("topic"))
	if err == nil {
		err = c.console.reading.take(c.ctx)
	}
	if err != nil {
		return err
	}
	defer c.console.reading.release()
	batches, err := c.fetch(&t, int32(partition), at)
	found := false
	if err == nil && len(batches) > 0 {
		err = batches[0].Iterate(recordLimits, func(r record.Record) error {
			if r.Offset != at {
				return nil
			}
			found = true
			use(int32(partition), &r, batches[0].state)
			return errRecordFound
		})
	}
	if found {
		return nil
	}
	if err == nil || errors.Is(err, kerr.OffsetOutOfRange) {
		return conflict("no_record", fmt.Sprintf("partition %d has no record at offset %d", partition, at), "retention or compaction may have removed it")
	}
	return err
}

// errRecordFound ends the decompression of a batch.
var errRecordFound = errors.New("found")

func (c *call) record() (any, error) {
	var out row
	err := c.withRecord(func(partition int32, r *record.Record, state string) {
		out = rowOf(partition, r, state, detailBytes)
		for _, h := range r.Headers[:min(len(r.Headers), shownHeaders)] {
			out.Headers = append(out.Headers, header{blobOf(append([]byte{}, h.Key...), previewBytes), blobOf(h.Value, previewBytes)})
		}
		if c.console.hasRegistry() {
			out.keepEncoded(r, decodedInDetail)
			c.decode(&out, detailBytes)
		}
	})
	return out, err
}

// download sends the value or the key of a record as a file, which no browser displays.
func (c *call) download() (any, error) {
	return nil, c.withRecord(func(partition int32, r *record.Record, _ string) {
		content, kind := r.Value, "value"
		if c.param("part") == "key" {
			content, kind = r.Key, "key"
		}
		h := c.w.Header()
		h.Set("Content-Type", "application/octet-stream")
		h.Set("Content-Length", strconv.Itoa(len(content)))
		// The topic exists, so its name has only letters, digits, dots, dashes and underscores.
		h.Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s-%d-%d.%s"`, c.param("topic"), partition, r.Offset, kind))
		_, _ = c.w.Write(content) // the browser may have gone
	})
}

// send produces one record with acks=all. It does not retry, so it cannot write the record twice.
func (c *call) send() (any, error) {
	var given struct {
		Topic      string
		Partition  *int32
		Key, Value *string
		Headers    []struct{ Key, Value string }
		// The schemas are latest, an id or a GUID. Without one the text is sent as it is.
		KeySchema   string `json:"key_schema"`
		ValueSchema string `json:"value_schema"`
		Message     string // name of the Protobuf message for the value
	}
	if err := c.body(&given); err != nil {
		return nil, err
	}
	t, err := c.findTopic(given.Topic)
	if err != nil {
		return nil, err
	}
	var headers []record.Header
	for _, h := range given.Headers {
		headers = append(headers, record.Header{Key: h.Key, Value: bytesOf(&h.Value)})
	}
	key, err := c.encode(t.Topic, schemareg.Key, given.Key, given.KeySchema, "", &headers)
	if err != nil {
		return nil, err
	}
	value, err := c.encode(t.Topic, schemareg.Value, given.Value, given.ValueSchema, given.Message, &headers)
	if err != nil {
		return nil, err
	}
	partition := rand.Int32N(max(int32(len(t.Partitions)), 1))
	if given.Partition != nil {
		partition = *given.Partition
	} else if key != nil {
		partition = partitionOfKey(&t, key)
	}
	leader, err := leaderOf(&t, partition)
	if err != nil {
		return nil, err
	}
	var builder record.Builder
	builder.Reset(record.BuildOptions{})
	builder.Add(time.Now().UnixMilli(), key, value, headers...)
	batch, _, err := builder.Build(nil)
	if err != nil {
		return nil, err
	}
	request := kmsg.NewPtrProduceRequest()
	request.Acks, request.TimeoutMillis = -1, int32(askPatience.Milliseconds())
	request.Topics = []kmsg.ProduceRequestTopic{{
		Topic: t.Topic, TopicID: t.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}},
	}}
	response, err := request.RequestWith(c.ctx, c.cluster.Raw.Broker(leader))
	if err != nil {
		return nil, err
	}
	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return nil, errNotInResponse
	}
	result := response.Topics[0].Partitions[0]
	err = kerr.ErrorForCode(result.ErrorCode)
	if result.ErrorMessage != nil {
		err = withMessage(err, *result.ErrorMessage)
	}
	return map[string]int64{"partition": int64(partition), "offset": result.BaseOffset}, err
}

// bytesOf returns nil for null, and not for an empty text.
func bytesOf(text *string) []byte {
	if text == nil {
		return nil
	}
	return append([]byte{}, *text...)
}
