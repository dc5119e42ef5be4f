//go:build linux && !386 && !arm

package logcmd

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/engine"
	coordinator "github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/storage/fields"
	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire/record"
)

// dumping is one run of log dump.
type dumping struct {
	ctx      context.Context
	source   vfs.FS
	out      *bufio.Writer
	output   string
	from, to int64                     // range of offsets; to is exclusive
	write    func(r *kgo.Record) error // prints a record; nil if batches are printed
	missed   unread
	damaged  error  // first damage
	headed   string // kind of rows of the last heading

	argument   string // the path that is being printed
	order      offsetOrder
	contiguous map[string]bool // results of isContiguous
	found      finding         // finding of the current file

	all, hex      bool  // the flags
	skipped       error // first file that could not be opened, or whose format is unknown
	damageInField bool  // damaged describes a field
}

func newDump() *cobra.Command {
	c := &cobra.Command{
		Use:   "dump PATH... [--records | -f FORMAT] [--offset A..B] [--all] [--hex] [--compat]",
		Short: "Print the files of a log directory: batches, records, indexes, producers, the journal",
		Long: `PATH is any file of a log directory, the directory of a partition, or a log directory. Of a directory the command prints the
logs, with the batches that a crash has left in the journal. --all prints every file of a directory as it is on the disk, also
the journal, millrace-logs and millrace-quorum. Files with keys or passwords are only named. Temporary and kept files, such as
*.tmp and *.torn, change the exit code only if they are named. A file that a running broker changes during the dump gets a note.

--records prints the records of the batches, and the content of the records in Kafka's internal topics.
-f prints records in a format, as millrace consume does. A batch with a wrong checksum, or with an offset that cannot
follow the previous batch, is printed, and the exit code is then 4.

--hex prints each byte with the name of its field, as docs/format.md specifies it, and implies --all. It marks invalid fields,
and continues behind damage at the next valid batch. The exit code is 4 if a field is invalid.

--compat prints the same lines as Apache Kafka's kafka-dump-log.sh with --deep-iteration and --print-data-log, for the files
that this tool supports. The exit code is 4 if a log ends with bytes that are not a batch. millrace log verify then shows the
damage. As in Kafka's tool, a wrong checksum only prints "isvalid: false".`,
		Example: `  millrace log dump ./millrace-data/orders-0
  millrace log dump ./millrace-data/orders-0 --offset 4000..4010 -f '%o %k=%v\n'
  millrace log dump --hex --offset 7 ./millrace-data/orders-0/00000000000000000000.log
  millrace log dump --compat /var/lib/kafka/data/orders-0/*`,
		Args: cli.Needs("PATH..."),
	}
	records := c.Flags().Bool("records", false, "print records instead of batches")
	format := c.Flags().StringP("format", "f", "", "format of a record, as in millrace consume; implies --records")
	offsets := c.Flags().String("offset", "", "only these offsets: N, A..B, A.. or ..B")
	compat := c.Flags().Bool("compat", false, "print the same lines as kafka-dump-log.sh")
	all := c.Flags().Bool("all", false, "print every file of a directory, not only the logs")
	hex := c.Flags().Bool("hex", false, "print each byte with the name of its field; implies --all")
	cli.CompleteNoFiles(c, "format", "offset")
	output := cli.AddOutput(c, "table", "jsonl")
	c.RunE = func(c *cobra.Command, args []string) error {
		d := &dumping{ctx: c.Context(), out: bufio.NewWriterSize(os.Stdout, 64<<10), output: *output,
			all: *all || *hex, hex: *hex, contiguous: map[string]bool{}}
		var err error
		if d.from, d.to, err = parseOffsets(*offsets); err != nil {
			return cli.Usage(c, fmt.Errorf("--offset %s: %w", *offsets, err))
		}
		if *compat && (d.all || *records || *format != "" || *offsets != "" || *output != "table") {
			return cli.Usage(c, errors.New("--compat cannot be used with other flags"))
		}
		if *hex && (*records || *format != "") {
			return cli.Usage(c, errors.New("--hex cannot be used with --records or -f"))
		}
		if *format != "" && *output == "jsonl" {
			return cli.Usage(c, errors.New("-f and -o jsonl cannot be used together"))
		}
		if *records || *format != "" {
			f := cli.RecordFormat{Format: *format, JSON: *output == "jsonl"}
			if !f.JSON && f.Format == "" {
				f.Format = `%o %d{strftime[%Y-%m-%dT%H:%M:%SZ]} %k %v\n`
			}
			if d.write, err = f.Writer(d.out); err != nil {
				return cli.Usage(c, err)
			}
		}
		if err := d.run(args, *compat); err != nil {
			return errors.Join(err, d.out.Flush())
		}
		if err := d.out.Flush(); err != nil || d.damaged == nil {
			return cmp.Or(err, d.missed.failure(), d.skipped)
		}
		if d.damageInField {
			return cli.NewFailure(cli.ExitDamaged, "damaged", d.damaged.Error(),
				"a crash may leave one incomplete write; docs/format.md says what a start does with this file")
		}
		return cli.NewFailure(cli.ExitDamaged, "damaged", d.damaged.Error(), "millrace log verify shows the damage and the lost offsets")
	}
	return c
}

// parseOffsets parses N, A..B, A.. or ..B, where B is inclusive. The result to is exclusive.
func parseOffsets(text string) (from, to int64, err error) {
	if text == "" {
		return 0, math.MaxInt64, nil
	}
	a, b, isRange := strings.Cut(text, "..")
	from, to = 0, math.MaxInt64-1
	if a != "" {
		from, err = strconv.ParseInt(a, 10, 64)
	}
	if !isRange {
		to = from
	} else if b != "" && err == nil {
		to, err = strconv.ParseInt(b, 10, 64)
	}
	if err != nil || from < 0 || to < from || text == ".." {
		return 0, 0, errors.New("expected N, A..B, A.. or ..B")
	}
	return from, min(to, math.MaxInt64-1) + 1, nil
}

func (d *dumping) run(paths []string, compat bool) error {
	for _, path := range paths {
		d.argument = path
		if d.all {
			info, err := os.Stat(path)
			if err != nil {
				return err
			}
			if info.IsDir() {
				err = d.everyFile(path, true)
			} else {
				err = d.checkedFile(path, func(d *dumping) error { return d.titledFile(path, info) })
				if fields.KindOf(path) == fields.Unknown {
					d.skipped = cmp.Or[error](d.skipped, cli.NewFailure(cli.ExitFailed, "unreadable",
						cli.Printable(path)+" does not have the name of a file in a log directory",
						"the name tells the format: give the file a name such as 00000000000000000000.log"))
				}
			}
			if err := d.continueAfter(err); err != nil {
				return err
			}
			continue
		}
		files, err := d.files(path, compat)
		if err != nil {
			return err
		}
		for _, file := range files {
			err = d.checkedFile(file, func(d *dumping) error {
				if !compat {
					return d.file(file)
				}
				return inspect.Compat(d.ctx, d.out, d.source, file)
			})
			if errors.Is(err, inspect.ErrUnknownFile) {
				err = d.out.Flush() // keeps the order of stdout and stderr on a terminal
				fmt.Fprintln(os.Stderr, "Ignoring unknown file "+file)
			}
			if errors.Is(err, inspect.ErrInvalid) || errors.Is(err, vfs.ErrNoTarget) {
				d.damaged = cmp.Or(d.damaged, err)
			} else if errors.Is(err, fs.ErrPermission) {
				d.missed.list = append(d.missed.list, err.Error())
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// leavesOut reports whether a batch lies outside of --offset. Without that flag the dump includes
// negative offsets.
func (d *dumping) leavesOut(b record.Batch) bool {
	return (b.LastOffset() < d.from || b.BaseOffset() >= d.to) && (d.from != 0 || d.to != math.MaxInt64)
}

// files returns the file itself, or the logs of the partitions in a directory. With compat it
// returns all files that Kafka's tool supports.
func (d *dumping) files(path string, compat bool) ([]string, error) {
	info, err := os.Stat(path)
	if err == nil && !info.IsDir() {
		return d.single(path)
	}
	if err != nil {
		return nil, err
	}
	list, source, err := partitionDirs([]string{path})
	if err != nil {
		return nil, err
	}
	d.source = source
	noteRunning(parentDirs(list)...)
	var files []string
	for i := range list {
		if list[i].Err != nil {
			d.missed.add(&list[i], list[i].Err)
			continue
		}
		d.missed.addSwap(&list[i])
		if compat {
			entries, err := source.ReadDir(list[i].Path)
			if err != nil {
				return nil, err
			}
			for _, e := range entries {
				if slices.Contains([]string{".log", ".index", ".timeindex", ".txnindex", ".snapshot", ".checkpoint"}, filepath.Ext(e.Name())) {
					files = append(files, filepath.Join(list[i].Path, e.Name()))
				}
			}
			continue
		}
		files = append(files, d.logs(&list[i])...)
	}
	return files, nil
}

// single returns a file that the user has named, with its records in the journal.
func (d *dumping) single(path string) (files []string, err error) {
	whole, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if filepath.Ext(path) == ".log" {
		noteRunning(filepath.Dir(filepath.Dir(whole)))
	}
	if d.source, err = withJournal(vfs.OS, filepath.Dir(filepath.Dir(whole))); d.source != vfs.OS {
		path = whole // the journal knows the segments by this path
	}
	return []string{path}, err
}

// logs returns the segments that can contain the requested offsets.
func (d *dumping) logs(f *engine.Folder) (files []string) {
	for i, base := range f.Bases {
		if base < d.to && (i+1 == len(f.Bases) || f.Bases[i+1] > d.from) {
			files = append(files, filepath.Join(f.Path, fmt.Sprintf("%020d.log", base)))
		}
	}
	return files
}

func (d *dumping) file(path string) error {
	if done, err := d.byFields(path); done {
		return err
	}
	if ext := filepath.Ext(path); ext == ".index" || ext == ".timeindex" {
		return d.index(path)
	}
	b, err := inspect.Small(d.source, path)
	if errors.Is(err, fs.ErrNotExist) || (d.all && errors.Is(err, fs.ErrPermission)) {
		return err
	}
	if err != nil {
		return cli.NewFailure(cli.ExitFailed, "unreadable", fmt.Sprintf("%s: %v", path, err), "")
	}
	return d.printText(path, b)
}

func (d *dumping) index(path string) error {
	name := "position"
	if filepath.Ext(path) == ".timeindex" {
		name = "timestamp"
	}
	if d.output == "table" {
		d.heading(name, "%20s  %s\n", "OFFSET", strings.ToUpper(name))
	}
	return inspect.Indexed(d.source, path, func(offset, value int64) (err error) {
		switch {
		case offset < d.from || offset >= d.to:
		case d.output == "jsonl":
			_, err = fmt.Fprintf(d.out, "{\"offset\":%d,%q:%d}\n", offset, name, value)
		case name == "timestamp":
			_, err = fmt.Fprintf(d.out, "%20d  %s\n", offset, millis(value))
		default:
			_, err = fmt.Fprintf(d.out, "%20d  %d\n", offset, value)
		}
		return err
	})
}

// heading prints a heading if the kind of rows has changed.
func (d *dumping) heading(kind, format string, a ...any) {
	if d.headed != kind {
		d.headed = kind
		fmt.Fprintf(d.out, format, a...)
	}
}

func millis(ms int64) string {
	if ms < 0 {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

// batchRow is the JSON form of a batch.
type batchRow struct {
	Partition     string `json:"partition"`
	Magic         int8   `json:"magic"` // message format
	BaseOffset    int64  `json:"base_offset"`
	LastOffset    int64  `json:"last_offset"`
	Position      int64  `json:"position"`
	Size          int    `json:"size"`
	Records       int32  `json:"records"`
	Codec         string `json:"codec"`
	LeaderEpoch   int32  `json:"leader_epoch"`
	MaxTimestamp  int64  `json:"max_timestamp_ms"`
	LogAppendTime bool   `json:"log_append_time,omitempty"`
	ProducerID    int64  `json:"producer_id"`
	ProducerEpoch int16  `json:"producer_epoch"`
	BaseSequence  int32  `json:"base_sequence"`
	Transactional bool   `json:"transactional,omitempty"`
	Marker        string `json:"marker,omitempty"` // commit, abort or control
	DeleteHorizon int64  `json:"delete_horizon_ms,omitempty"`
	Sound         bool   `json:"checksum_ok"`
	Loss          bool   `json:"accepted_loss,omitempty"` // the batch takes the place of lost records
}

func (d *dumping) log(path string) error {
	dir := filepath.Base(filepath.Dir(path))
	d.beginLog(path)
	var end int64
	rest, err := inspect.Batches(d.ctx, d.source, path, math.MinInt64, math.MaxInt64, func(e *inspect.Entry) (err error) {
		end = e.Position + int64(e.Header.Size())
		if d.leavesOut(e.Header) {
			return nil
		}
		b, sound := e.Header, e.Sound()
		if d.write != nil {
			err = d.records(e, dir)
		} else {
			err = d.batch(&batchRow{
				dir, b.Magic(), b.BaseOffset(), b.LastOffset(), e.Position, b.Size(), b.Count(), b.Codec().String(),
				b.LeaderEpoch(), b.MaxTimestamp(), b.LogAppendTime(),
				b.ProducerID(), b.ProducerEpoch(), b.BaseSequence(), b.Transactional(), markerOf(b), max(0, b.DeleteHorizonMs()), sound,
				inspect.RecordsLoss(b),
			})
		}
		if !sound {
			d.noteDamage(e.Position, false, fmt.Errorf("%s: the batch at offset %d has a wrong checksum", cli.Printable(path), b.BaseOffset()))
		}
		if problem := d.wrongOffset(b.BaseOffset(), b.LastOffset(), e.Position, int64(b.Size()), e.Old != nil); problem != "" {
			d.noteDamage(e.Position, false,
				fmt.Errorf("%s: the batch at position %d has offset %d, but %s", cli.Printable(path), e.Position, b.BaseOffset(), problem))
		}
		return err
	})
	if err == nil && rest > 0 {
		err = &inspect.InvalidError{
			Position: end, Err: fmt.Errorf("%s: %w begin %d bytes before its end; --hex prints the batches behind them", path, inspect.ErrInvalid, rest),
		}
	}
	return err
}

func markerOf(b record.Batch) string {
	if !b.Control() {
		return ""
	}
	m, err := record.ParseControl(b)
	switch {
	case err != nil:
		return "control"
	case m.Commit:
		return "commit"
	}
	return "abort"
}

func (d *dumping) batch(r *batchRow) error {
	if d.output == "jsonl" {
		return json.NewEncoder(d.out).Encode(r)
	}
	const layout = "%-24s %-23s %10v %9v %7v %-6s %5v  %-24s  %s\n"
	d.heading("batch", layout, "PARTITION", "OFFSETS", "POSITION", "SIZE", "RECORDS", "CODEC", "EPOCH", "LARGEST TIMESTAMP", "PRODUCER")
	producer := ""
	if r.ProducerID >= 0 {
		producer = fmt.Sprintf("%d/%d", r.ProducerID, r.ProducerEpoch)
	}
	if r.BaseSequence >= 0 {
		producer += fmt.Sprintf(" sequence %d", r.BaseSequence)
	}
	switch {
	case r.Marker != "":
		producer += " " + r.Marker
	case r.Transactional:
		producer += " in a transaction"
	}
	if r.Loss {
		producer += " ACCEPTED LOSS"
	}
	if !r.Sound {
		producer += " WRONG CHECKSUM"
	}
	_, err := fmt.Fprintf(d.out, layout, cli.Printable(r.Partition), fmt.Sprintf("%d-%d", r.BaseOffset, r.LastOffset),
		r.Position, r.Size, r.Records, r.Codec, r.LeaderEpoch,
		millis(r.MaxTimestamp), strings.TrimSpace(producer))
	return err
}

// records prints the records of a batch. Those of coordinators are decoded.
func (d *dumping) records(e *inspect.Entry, dir string) error {
	b, position := e.Header, e.Position
	if b.Control() {
		return nil
	}
	topic, partition := dir, int64(0)
	if i := strings.LastIndexByte(dir, '-'); i > 0 {
		topic = dir[:i]
		// Other directories have no partition number.
		partition, _ = strconv.ParseInt(dir[i+1:], 10, 32)
	}
	err := e.Records(func(r record.Record) error {
		if r.Offset < d.from || r.Offset >= d.to {
			return nil
		}
		one := &kgo.Record{Topic: topic, Partition: int32(partition), Offset: r.Offset, Timestamp: time.UnixMilli(r.Timestamp), Key: r.Key, Value: r.Value,
			LeaderEpoch: b.LeaderEpoch(), ProducerID: b.ProducerID(), ProducerEpoch: b.ProducerEpoch()}
		for _, h := range r.Headers {
			one.Headers = append(one.Headers, kgo.RecordHeader{Key: h.Key, Value: h.Value})
		}
		switch topic {
		case meta.OffsetsTopic:
			one.Key, one.Value = nil, []byte(coordinator.Record{Key: r.Key, Value: r.Value}.String())
		case meta.TransactionsTopic:
			one.Key, one.Value = nil, []byte(txn.Record{Key: r.Key, Value: r.Value}.String())
		case meta.ShareStateTopic:
			one.Key, one.Value = nil, []byte(share.Record{Key: r.Key, Value: r.Value}.String())
		}
		return d.write(one)
	})
	if record.IsTooLarge(err) { // this is no damage
		return fmt.Errorf("%s: the batch at offset %d is too large to be shown; start the dump at offset %d: %w", dir, b.BaseOffset(), b.NextOffset(), err)
	}
	if e := new(record.CheckError); errors.As(err, &e) {
		d.noteDamage(position, false, fmt.Errorf("%s: the batch at offset %d cannot be read: %w", dir, b.BaseOffset(), err))
		return nil // the next batch may be readable
	}
	return err
}
