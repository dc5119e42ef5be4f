package schemas

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/wire/record"
)

// docs/format.md specifies the records. They are those of Confluent's registry.

// A Record is a record of the topic. A nil Value is a tombstone.
type Record struct {
	Key, Value []byte
	Headers    []record.Header
}

// Kinds of records.
const (
	schemaKind        = "SCHEMA"
	deleteSubjectKind = "DELETE_SUBJECT"
	clearSubjectKind  = "CLEAR_SUBJECT"
	configKind        = "CONFIG"
	modeKind          = "MODE"
	noopKind          = "NOOP"
)

// highestIDHeader is the header of a NOOP record with the highest id, in decimal digits.
const highestIDHeader = "millrace.highest.id"

// key is the key of a record. Subject is empty for a global setting.
type key struct {
	Kind    string `json:"keytype"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

func (k key) encode() []byte {
	o := newObject(make([]byte, 0, 64+len(k.Subject))).text("keytype", k.Kind)
	if k.Subject != "" {
		o = o.text("subject", k.Subject)
	}
	if k.Kind == schemaKind {
		return o.number("version", k.Version).number("magic", 1).end()
	}
	return o.number("magic", 0).end()
}

// IDRecord returns the record that keeps all ids up to highest from being given again. It has a
// value, because compaction would remove a tombstone.
func IDRecord(highest int32) Record {
	header := record.Header{Key: highestIDHeader, Value: strconv.AppendInt(nil, int64(highest), 10)}
	return Record{key{Kind: noopKind}.encode(), []byte("{}"), []record.Header{header}}
}

// LostIDs is the number of ids that are skipped when the end of the topic may be lost. Running
// clients may know the ids in the lost records, and must not find other schemas under them.
const LostIDs = 1_000_000

// SkipRecord returns the record that skips the ids which lost records may have given after highest.
// Near the end of the range, half of the ids that are left stay free.
func SkipRecord(highest int32) Record {
	return IDRecord(highest + min(LostIDs, (math.MaxInt32-highest)/2))
}

// FailoverKey is the key of FailoverRecord. No other record has it, so compaction keeps the record.
const FailoverKey = `{"keytype":"NOOP","subject":"millrace.failover","magic":0}`

// FailoverRecord returns the SkipRecord that is written once after the failover of a cluster link.
func FailoverRecord(highest int32) Record {
	r := SkipRecord(highest)
	r.Key = []byte(FailoverKey)
	return r
}

func versionRecord(v Version) Record {
	o := newObject(nil).text("subject", v.Subject).number("version", v.Number).number("id", v.ID)
	if v.GUID != v.contentGUID() {
		o = o.guid(v.GUID)
	}
	if v.Type != avro {
		o = o.text("schemaType", v.Type)
	}
	o = o.parts(v.Schema).text("schema", v.Text).raw("deleted", strconv.FormatBool(v.Deleted))
	return Record{Key: key{schemaKind, v.Subject, v.Number}.encode(), Value: o.end()}
}

// tombstones returns the records that remove a key in all its spellings.
func (s *State) tombstones(k key) (all []Record) {
	own := k.encode()
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, other := range s.otherKeys[string(own)] {
		all = append(all, Record{Key: []byte(other)})
	}
	return append(all, Record{Key: own})
}

// withIDRecord puts an IDRecord before the records of a decision, if the highest id could be lost
// without one. That is the case before a record is removed, and if no version has that id. The
// first decision gets one, too, by which a restore recognises the topic.
func (s *State) withIDRecord(records []Record) []Record {
	removes := slices.ContainsFunc(records, func(r Record) bool { return r.Value == nil })
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.markedID < 0 || (s.markedID < s.highestID && (removes || s.byID[s.highestID] == nil)) {
		return slices.Insert(records, 0, IDRecord(s.highestID))
	}
	return records
}

// Apply applies a record of the topic. After an error the record has had no effect. The record
// that a delete or a reference names need not exist, because compaction may have removed or moved it.
func (s *State) Apply(r Record) error {
	var k key
	if err := json.Unmarshal(r.Key, &k); err != nil {
		return fmt.Errorf("the key is not valid: %w", err)
	}
	if inContext(k.Subject) {
		return fmt.Errorf("the subject %.200q is in a context, which has ids of its own", k.Subject)
	}
	switch k.Kind {
	case schemaKind:
		return s.applySchema(k, r)
	case configKind:
		var c config
		return applySetting(s, s.configs, k, r, &c, func() (config, error) { return c, c.check() })
	case modeKind:
		var m modeBody
		return applySetting(s, s.modes, k, r, &m, func() (string, error) { return m.Mode, checkMode(m.Mode) })
	case deleteSubjectKind, clearSubjectKind:
		return s.applyToSubject(k, r.Value)
	case noopKind:
		s.applyNoop(r.Headers)
		return nil
	}
	return fmt.Errorf("records of the kind %.40q are not supported", k.Kind)
}

func (s *State) applySchema(k key, r Record) error {
	if k.Subject == "" || k.Version < 1 {
		return errors.New("the key lacks the subject or the version")
	}
	var v Version
	if r.Value != nil {
		var value struct {
			schemaBody
			GUID    string `json:"guid"`
			Deleted bool   `json:"deleted"`
		}
		text, rest := cutSchema(r.Value)
		if err := json.Unmarshal(rest, &value); err != nil {
			return fmt.Errorf("the value is not valid: %w", err)
		}
		if value.Schema = cmp.Or(value.Schema, text); value.ID == nil || *value.ID < 0 || value.Schema == "" {
			return errors.New("the value lacks the id or the schema")
		}
		v = Version{value.content(), k.Subject, k.Version, value.Deleted}
		var given bool
		if v.GUID, given = ParseGUID(value.GUID); !given {
			v.GUID = v.contentGUID()
		}
		v.ID = *value.ID
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteKeyLocked(k, r)
	if r.Value == nil {
		s.removeLocked(k.Subject, k.Version)
	} else {
		s.putLocked(v)
	}
	return nil
}

// applySetting applies a record of a setting or a mode. It decodes the value into body, and then
// calls result.
func applySetting[T any](s *State, settings map[string]T, k key, r Record, body any, result func() (T, error)) (err error) {
	var setting T
	if r.Value != nil {
		if err = json.Unmarshal(r.Value, body); err == nil {
			setting, err = result()
		}
		if err != nil {
			return fmt.Errorf("the value is not valid: %w", err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteKeyLocked(k, r)
	if _, had := settings[k.Subject]; had {
		delete(settings, k.Subject)
		s.counts.Bytes -= entryBytes + len(k.Subject)
	}
	if r.Value != nil {
		settings[k.Subject] = setting
		s.counts.Bytes += entryBytes + len(k.Subject)
	}
	return nil
}

// noteKeyLocked remembers a key with another spelling until its tombstone.
func (s *State) noteKeyLocked(k key, r Record) {
	own := k.encode()
	if string(own) == string(r.Key) {
		return
	}
	others := s.otherKeys[string(own)]
	switch i := slices.Index(others, string(r.Key)); {
	case i < 0 && r.Value != nil:
		s.otherKeys[string(own)] = append(others, string(r.Key))
		s.counts.Bytes += 2 * len(r.Key)
	case i >= 0 && r.Value == nil:
		s.otherKeys[string(own)] = slices.Delete(others, i, i+1)
		if len(others) == 1 {
			delete(s.otherKeys, string(own))
		}
		s.counts.Bytes -= 2 * len(r.Key)
	}
}

// applyToSubject applies DELETE_SUBJECT or CLEAR_SUBJECT to the versions that exist now.
func (s *State) applyToSubject(k key, value []byte) error {
	if value == nil {
		return nil
	}
	var upTo struct {
		Version int32 `json:"version"`
	}
	if err := json.Unmarshal(value, &upTo); err != nil {
		return fmt.Errorf("the value is not valid: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case k.Kind == deleteSubjectKind:
		for _, e := range s.subjects[k.Subject] {
			e.Deleted = e.Deleted || e.Number <= upTo.Version
		}
	case k.Subject != "":
		s.clearLocked(k.Subject)
	default:
		for subject := range s.subjects {
			s.clearLocked(subject)
		}
	}
	return nil
}

// clearLocked removes the soft-deleted versions of a subject.
func (s *State) clearLocked(subject string) {
	for _, e := range slices.Backward(slices.Clone(s.subjects[subject])) {
		if e.Deleted {
			s.removeLocked(subject, e.Number)
		}
	}
}

func (s *State) applyNoop(headers []record.Header) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.markedID = -1 // compaction will keep only this record
	for _, h := range headers {
		if id, err := strconv.ParseInt(string(h.Value), 10, 32); h.Key == highestIDHeader && err == nil && id >= 0 {
			s.markedID, s.highestID = int32(id), max(s.highestID, int32(id))
		}
	}
}

// inContext reports whether a subject has the form :.context:name.
func inContext(subject string) bool { return strings.HasPrefix(subject, ":.") }
