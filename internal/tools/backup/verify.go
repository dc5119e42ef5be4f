package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/base/text"
)

// Progress is called before work that may take long, with its number of bytes. The work calls done
// for each part.
type Progress func(total int64) (done func(bytes int64))

// Flaw describes an earlier state that a restore cannot give back as it was saved.
type Flaw struct {
	Moment time.Time `json:"moment"`
	File   string    `json:"file"` // relative to the folder of the backup
	// Damaged means that the state needs a file in Summary.Damaged.
	Damaged bool `json:"damaged"`
	// Lacks describes the segments that the cluster has deleted since. That is the normal end of a
	// state that refers to them, so it does not make the backup incomplete.
	Lacks []string `json:"lacks"`
}

// verifier is the state of one call of Verify. States share their files, so it first collects what
// each state needs, and then reads each file once.
type verifier struct {
	dir      *folder
	segments *Bucket
	summary  *Summary
	flaws    map[string]*Flaw // by the name of the state
	files    []*sharedFile
	byKey    map[string]*sharedFile
}

// sharedFile is a file with the prefixes of it that the manifests cover.
type sharedFile struct {
	partition // has only the longest prefix in Files
	prefixes  []prefix
}

type prefix struct {
	bytes int64
	crc   uint32
	users []*state // nil stands for the present manifest
}

// Verify reads all files of a backup and compares them with the manifest and the earlier states.
// Damaged files with records and damaged states are in the summary, and are not an error. The backup
// is in b, or in dir if b is nil. The segments to which it refers are in the bucket segments, or in b
// if that is nil.
func Verify(ctx context.Context, dir string, b, segments *Bucket, progress Progress) (*Summary, error) {
	f, m, err := openFolder(ctx, dir, b)
	if err != nil {
		return nil, err
	}
	defer f.close()
	v := &verifier{dir: f, segments: cmp.Or(segments, b), flaws: map[string]*Flaw{}, byKey: map[string]*sharedFile{}}
	if err := v.addPresent(ctx, m); err != nil {
		return nil, err
	}
	states, err := f.listStates()
	if err != nil {
		return nil, err
	}
	states = earlierThan(m, states)
	v.summary.History = describeHistory(m, states)
	if err := f.visitStates(states, func(s state, m *manifest, damage error) error { return v.addState(ctx, &s, m, damage) }); err != nil {
		return nil, err
	}
	v.summary.Refused = f.refused
	if err := v.readFiles(ctx, progress); err != nil {
		return nil, err
	}
	for _, s := range states {
		if flaw := v.flaws[s.name]; flaw != nil {
			v.summary.Flaws = append(v.summary.Flaws, *flaw)
		}
	}
	return v.summary, nil
}

func (v *verifier) addPresent(ctx context.Context, m *manifest) error {
	refs, err := v.dir.checkSegments(ctx, m, v.segments)
	if err != nil {
		return err
	}
	defer refs.close()
	if _, err := newShape(m, false).image(); err != nil {
		return err
	}
	v.summary = v.dir.summarize(m, "millrace.backup.verify/v1")
	refs.describe(v.summary)
	v.summary.Damaged = append(v.summary.Damaged, refs.damaged...)
	if _, err := v.dir.readAuthority(m); isProblem(err) {
		v.summary.Damaged = append(v.summary.Damaged, err.Error())
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	v.addFiles(m, nil)
	return nil
}

func (v *verifier) addState(ctx context.Context, s *state, m *manifest, damage error) error {
	if damage == nil {
		_, err := newShape(m, false).image()
		damage = v.dir.explainState(*s, err)
	}
	if damage != nil {
		v.addDamage(s, damage.Error())
		return nil
	}
	v.addFiles(m, s)
	refs, err := v.dir.checkSegments(ctx, m, v.segments)
	if hasCode(err, "which_bucket") { // the present manifest needs no such bucket
		v.flawOf(s).Lacks = []string{"its tiered records: " + err.Error()}
		return nil
	} else if err != nil {
		return err
	}
	defer refs.close()
	if len(refs.gone) > 0 {
		v.flawOf(s).Lacks = refs.gone
	}
	for _, damage := range refs.damaged {
		v.addDamage(s, damage)
	}
	return ctx.Err()
}

func (v *verifier) flawOf(s *state) *Flaw {
	if v.flaws[s.name] == nil {
		v.flaws[s.name] = &Flaw{Moment: s.moment, File: s.name, Lacks: []string{}}
	}
	return v.flaws[s.name]
}

// addDamage reports damage of a state, or of a segment that other states may need too.
func (v *verifier) addDamage(s *state, damage string) {
	v.flawOf(s).Damaged = true
	if !slices.Contains(v.summary.Damaged, damage) {
		v.summary.Damaged = append(v.summary.Damaged, damage)
	}
}

func (v *verifier) addFiles(m *manifest, user *state) {
	for _, p := range m.Partitions {
		for _, one := range p.Files {
			key := p.nameOf(&one)
			shared := v.byKey[key]
			if shared == nil {
				shared = &sharedFile{partition: partition{Topic: p.Topic, TopicID: p.TopicID, Number: p.Number, Files: []file{one}}}
				v.byKey[key] = shared
				v.files = append(v.files, shared)
			}
			if one.Bytes > shared.Files[0].Bytes {
				shared.Files[0] = one
			}
			i := slices.IndexFunc(shared.prefixes, func(other prefix) bool { return other.bytes == one.Bytes && other.crc == one.CRC })
			if i < 0 {
				i = len(shared.prefixes)
				shared.prefixes = append(shared.prefixes, prefix{bytes: one.Bytes, crc: one.CRC})
			}
			shared.prefixes[i].users = append(shared.prefixes[i].users, user)
		}
	}
}

// failure is a file that does not have the bytes which some manifests cover.
type failure struct {
	file  *sharedFile
	err   error
	users []*state
}

func (v *verifier) readFiles(ctx context.Context, progress Progress) (err error) {
	var list []*partition
	var total int64
	for _, shared := range v.files {
		list = append(list, &shared.partition)
		total += shared.bytes()
	}
	done := progress(total)
	v.dir.expect(list)
	var buf []byte
	var failures []failure
	for _, shared := range v.files {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if buf, err = v.dir.load(&shared.partition, &shared.Files[0], buf[:0]); err != nil && !isProblem(err) {
			return err
		}
		if users := shared.usersOfDamage(buf); len(users) > 0 {
			failures = append(failures, failure{shared, err, users})
		}
		done(shared.bytes())
	}
	return v.addFailures(failures)
}

// usersOfDamage returns the users of the prefixes that differ from the bytes which were read.
func (f *sharedFile) usersOfDamage(data []byte) (users []*state) {
	slices.SortFunc(f.prefixes, func(a, b prefix) int { return cmp.Compare(a.bytes, b.bytes) })
	var crc uint32
	var at int64
	for _, p := range f.prefixes {
		if p.bytes <= int64(len(data)) {
			crc = crc32.Update(crc, crc32.MakeTable(crc32.Castagnoli), data[at:p.bytes])
			at = p.bytes
		}
		if at != p.bytes || crc != p.crc {
			users = append(users, p.users...)
		}
	}
	return users
}

// addFailures reports the failures as damage, unless a later call of Save has removed the files
// together with all their users. That happens only in a bucket, where a reader has no lock.
func (v *verifier) addFailures(failures []failure) error {
	if len(failures) == 0 {
		return nil
	}
	states, err := v.dir.listStates()
	if err != nil {
		return err
	}
	removed := 0
	for _, failed := range failures {
		p, one := &failed.file.partition, &failed.file.Files[0]
		inPresent, inState := false, false
		for _, user := range failed.users {
			if user == nil {
				inPresent = true
			} else if slices.Contains(states, *user) {
				inState = true
				v.flawOf(user).Damaged = true
			}
		}
		switch replaced := hasCode(failed.err, codeReplaced); {
		case !inState && (replaced || !inPresent):
			removed++
			continue
		case replaced:
			failed.err = v.dir.damagedFile(p, one, "is missing")
		case failed.err == nil:
			failed.err = v.dir.damagedFile(p, one, "does not match its checksum")
		}
		if !inPresent {
			failed.err = fmt.Errorf("%w; this affects only earlier states", failed.err)
		}
		v.summary.Damaged = append(v.summary.Damaged, failed.err.Error())
	}
	if removed > 0 {
		v.summary.Lacks = append(v.summary.Lacks, text.Counted(removed, "file")+" that a later backup has removed during this check")
	}
	return nil
}
