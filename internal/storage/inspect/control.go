package inspect

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/millrace/millrace/wire/record"
)

// compatControl prints the content of a control record: the end of a transaction, or a record of
// the metadata quorum.
func compatControl(w *bufio.Writer, r *record.Record) {
	if len(r.Key) < 4 {
		return
	}
	kinds := []struct {
		name, title string
		read        func(f *controlFields)
	}{
		{name: "ABORT"}, {name: "COMMIT"},
		{"LEADER_CHANGE", "LeaderChange:", (*controlFields).leaderChange},
		{"SNAPSHOT_HEADER", "SnapshotHeader", func(f *controlFields) { f.number("lastContainedLogTimestamp", 8) }},
		{"SNAPSHOT_FOOTER", "SnapshotFooter", func(*controlFields) {}},
		{"KRAFT_VERSION", "KRaftVersion", func(f *controlFields) { f.number("kRaftVersion", 2) }},
		{"KRAFT_VOTERS", "KRaftVoters", (*controlFields).voters},
	}
	kind := int(binary.BigEndian.Uint16(r.Key[2:]))
	switch {
	case kind < 2 && len(r.Value) >= 6:
		fmt.Fprintf(w, " endTxnMarker: %s coordinatorEpoch: %d", kinds[kind].name, int32(binary.BigEndian.Uint32(r.Value[2:])))
		return
	case kind >= len(kinds):
		fmt.Fprintf(w, " controlType: UNKNOWN(%d)", kind)
		return
	case kinds[kind].read != nil:
		f := controlFields{b: r.Value}
		f.object(func() {
			f.version = f.number("version", 2)
			kinds[kind].read(&f)
		})
		if !f.failed {
			fmt.Fprintf(w, " %s %s", kinds[kind].title, f.json.Bytes())
			return
		}
	}
	fmt.Fprintf(w, " controlType: %s(%d)", kinds[kind].name, kind)
}

// controlFields converts the fields of a flexible message to JSON, in their order. Each method
// reads one field.
type controlFields struct {
	b       []byte
	version int64
	json    bytes.Buffer
	failed  bool
}

func (f *controlFields) leaderChange() {
	f.number("leaderId", 4)
	for _, name := range []string{"voters", "grantingVoters"} {
		f.list(name, func() {
			f.number("voterId", 4)
			if f.version >= 1 {
				f.uuid("voterDirectoryId")
			}
		})
	}
}

func (f *controlFields) voters() {
	f.list("voters", func() {
		f.number("voterId", 4)
		f.uuid("voterDirectoryId")
		f.list("endpoints", func() {
			f.text("name")
			f.text("host")
			f.number("port", 2)
		})
		f.key("kRaftVersionFeature")
		f.object(func() {
			f.number("minSupportedVersion", 2)
			f.number("maxSupportedVersion", 2)
		})
	})
}

func (f *controlFields) take(n uint64) []byte {
	if f.failed = f.failed || n > uint64(len(f.b)); f.failed {
		return nil
	}
	p := f.b[:n]
	f.b = f.b[n:]
	return p
}

func (f *controlFields) uvarint() uint64 {
	v, n := binary.Uvarint(f.b)
	f.take(uint64(max(n, 0)))
	f.failed = f.failed || n <= 0
	return v
}

// object reads the fields of an object and its tagged fields. No tagged field is known, so any of
// them is a failure.
func (f *controlFields) object(fields func()) {
	f.json.WriteByte('{')
	fields()
	f.json.WriteByte('}')
	f.failed = f.uvarint() > 0 || f.failed
}

func (f *controlFields) key(name string) {
	if last := f.json.Bytes()[f.json.Len()-1]; last != '{' {
		f.json.WriteByte(',')
	}
	fmt.Fprintf(&f.json, "%q:", name)
}

func (f *controlFields) list(name string, fields func()) {
	f.key(name)
	f.json.WriteByte('[')
	for n, i := f.uvarint(), uint64(1); i < n && !f.failed; i++ {
		if i > 1 {
			f.json.WriteByte(',')
		}
		f.object(fields)
	}
	f.json.WriteByte(']')
}

func (f *controlFields) number(name string, size int) (v int64) {
	p := f.take(uint64(size))
	for _, b := range p {
		v = v<<8 | int64(b)
	}
	if name != "port" && size < 8 { // ports are unsigned
		v = v << (64 - 8*size) >> (64 - 8*size)
	}
	f.key(name)
	fmt.Fprint(&f.json, v)
	return v
}

func (f *controlFields) text(name string) {
	p := f.take(max(f.uvarint(), 1) - 1)
	f.key(name)
	quoted := json.NewEncoder(&f.json)
	quoted.SetEscapeHTML(false)
	_ = quoted.Encode(string(javaText(p))) // a buffer takes everything
	f.json.Truncate(f.json.Len() - 1)      // the line feed
}

func (f *controlFields) uuid(name string) {
	f.key(name)
	fmt.Fprintf(&f.json, "%q", base64.RawURLEncoding.EncodeToString(f.take(16)))
}
