package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/wire/record"
)

// The folder of a backup has these entries, and the earlier manifests in statesFolder. Bytes that
// a manifest covers never change.
const (
	manifestName  = "manifest.json" // the last complete backup
	progressName  = "progress.json" // the partitions of an unfinished call, see historyMark; only Save reads it
	authorityName = "authority.pem" // key and certificate of the certificate authority
	recordsName   = "records"       // directory of TOPIC-PARTITION/BASE_OFFSET-RANDOM.log with the batches as fetched
)

// fileBytes is the size from which the batches of a partition go to a new file.
const fileBytes = 64 << 20

const repairHint = "take the file from another copy of this backup; or delete it and call millrace backup, which copies its partition again"

// A medium keeps the files of a backup, and its lock. It is a directory or the objects of a bucket.
// Names are relative to the folder. The error for a missing file is fs.ErrNotExist.
type medium interface {
	// readFile and replace are for the small files. replace writes durably, and in one step.
	readFile(name string) ([]byte, error)
	replace(name string, text []byte) error
	remove(name string) error
	// namesIn and removeAll are for the states. The name of a folder ends with a slash.
	namesIn(folder string) ([]string, error)
	removeAll(names []string) error

	// fetchBytes returns the best size for a piece.
	fetchBytes() int32
	// add puts batches behind the end of a partition. After an error the partition is unchanged.
	add(p *partition, added *piece) error
	// relieve may write batches that add has kept in memory, and change the files of the partitions.
	relieve(list []*partition) error
	// flush makes all added batches durable, and may change the files, too. list has all partitions.
	flush(list []*partition) error
	// removeUnused removes the files with batches that are not in used, which has their sizes by
	// fileKey. It leaves files with other names alone.
	removeUnused(used map[string]int64) error

	size(p *partition, one *file) (int64, error)
	// expect announces that all files of these partitions are read next, in their order.
	expect(list []*partition)
	// readBatches returns the bytes of a file that the manifest covers, or fewer. It may reuse buf.
	readBatches(p *partition, one *file, buf []byte) ([]byte, error)
	close()
}

// folder is a backup on its medium. It knows the manifest, and checks the files against it.
type folder struct {
	medium
	path string // path of the directory, or the URL in the bucket

	refused      error    // one refusedState that a pass over the states has met, or nil
	segmentsRead sync.Map // see segmentCheck.readData
}

// createFolder opens and locks the backup of a cluster for Save.
func createFolder(ctx context.Context, o Options, cluster string) (*folder, error) {
	if o.Bucket != nil {
		return createObjects(ctx, o.Bucket, cluster)
	}
	d, err := createDirectory(o.Dir, o.Note)
	if err != nil {
		return nil, err
	}
	return &folder{medium: d, path: d.path}, nil
}

// locateFolder finds the backup in a bucket, or in a directory if b is nil. It changes no file, so the
// medium may be read-only. begun means that Save has used the folder.
func locateFolder(ctx context.Context, dir string, b *Bucket) (_ *folder, begun bool, err error) {
	if b != nil {
		return openObjects(ctx, b)
	}
	return openDirectory(dir)
}

// lockFolder is locateFolder for a reader of batches, which keeps Save out of a directory.
func lockFolder(ctx context.Context, dir string, b *Bucket) (_ *folder, begun bool, err error) {
	f, begun, err := locateFolder(ctx, dir, b)
	if err != nil {
		return nil, false, err
	}
	if d, isDirectory := f.medium.(*directory); isDirectory {
		if err := d.lockShared(); err != nil {
			f.close()
			return nil, false, err
		}
	}
	return f, begun, nil
}

// openFolder opens a backup for reading, and returns its present manifest.
func openFolder(ctx context.Context, dir string, b *Bucket) (*folder, *manifest, error) {
	f, begun, err := lockFolder(ctx, dir, b)
	if err != nil {
		return nil, nil, err
	}
	m, err := f.readPresent(begun, b)
	if err != nil {
		f.close()
		return nil, nil, err
	}
	return f, m, nil
}

// readPresent returns the manifest of the last complete backup for a reader.
func (f *folder) readPresent(begun bool, b *Bucket) (*manifest, error) {
	m, err := f.read(manifestName)
	if errors.Is(err, fs.ErrNotExist) {
		if hint := f.hintForLostManifest(); hint != "" {
			return nil, problem("damaged", hint, "%s is missing", f.locate(manifestName))
		}
	}
	switch {
	case errors.Is(err, fs.ErrNotExist) && begun:
		err = problem("unfinished", "call millrace backup with this directory or bucket again; it continues the copy",
			"%s has no %s, so no backup in it was finished", f.path, manifestName)
	case errors.Is(err, fs.ErrNotExist):
		err = problem("no_backup", "name the directory that millrace backup has written", "%s is not a backup: it has no %s", f.path, manifestName)
	case err == nil:
		err = f.checkCluster(m, b)
	}
	if err == nil {
		err = f.explain(manifestName, m.prepareForReading())
	}
	if err != nil {
		return nil, err
	}
	return m, nil
}

// checkCluster returns an error if the user has asked for the backup of another cluster.
func (f *folder) checkCluster(m *manifest, b *Bucket) error {
	if b != nil && b.Cluster != "" && !m.isOf(b.Cluster) {
		return problem("which_cluster", "correct --cluster, or leave it out", "%s has a backup of the cluster %s, not of %s", f.path, m.ClusterID, b.Cluster)
	}
	return nil
}

// locate returns the path or the URL of a file, for messages.
func (f *folder) locate(name string) string { return strings.TrimSuffix(f.path, "/") + "/" + name }

// nameOf returns the name of a file with batches in the folder.
func (p *partition) nameOf(one *file) string { return recordsName + "/" + p.String() + "/" + one.Name }

// fileKey returns the form in which the name of a file with batches is compared with a listing. If the
// file system ignores case, the topics orders and Orders share their directories, and a listing has only
// one spelling. Their files stay apart by the random part of their names.
func fileKey(name string) string { return strings.ToLower(name) }

func newFile(base int64) file {
	return file{Name: fmt.Sprintf("%020d-%016x.log", base, rand.Uint64()), Base: base}
}

// read reads the manifest or the progress.
func (f *folder) read(name string) (*manifest, error) {
	text, err := f.readFile(name)
	if err != nil {
		return nil, err
	}
	m, err := decodeManifest(text)
	if o, isBucket := f.medium.(*objects); isBucket && name == manifestName && err != nil && !errors.Is(err, errNewer) {
		if spare := o.readSpare(); spare != nil {
			return spare, nil
		}
	}
	return m, f.explain(name, err)
}

// explain adds the remedy to an error in the content of a manifest.
func (f *folder) explain(name string, err error) error {
	switch path := f.locate(name); {
	case err == nil:
		return nil
	case errors.Is(err, errNewer):
		return problem("newer_release", "use that release", "%s cannot be read: %v", path, err)
	default:
		hint := "take the file from another copy of this backup, or make a backup in a new directory"
		if name == manifestName {
			hint = cmp.Or(f.hintForLostManifest(), hint)
		}
		return problem("damaged", hint, "%s is damaged: %v", path, err)
	}
}

// hintForLostManifest returns the remedy for a missing or damaged manifest, or "" if the backup has
// no earlier states.
func (f *folder) hintForLostManifest() string {
	states, _ := f.listStates() // the caller reports the error of the manifest
	if len(states) == 0 {
		return ""
	}
	return fmt.Sprintf("take the file from another copy of this backup, or restore the newest earlier state with --at @%s; "+
		"without the file, millrace backup copies all records again and keeps the earlier states", states[len(states)-1].moment.Format(printedMomentLayout))
}

// write replaces the manifest or the progress. The caller has flushed the batches.
func (f *folder) write(name string, m *manifest) error {
	text, err := m.encode()
	if err != nil {
		return err
	}
	if name == manifestName {
		// An older progress must not return beside the new manifest, because its files are deleted.
		if m.KeepMs > 0 {
			err = f.writeProgress(&manifest{}, true)
		} else {
			err = f.remove(progressName)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return f.replace(name, text)
}

// historyMark ends the cluster id in the progress of a backup with earlier states, which always has that
// file. Releases without states then refuse the backup as that of another cluster, also if the manifest is
// lost. They would remove the files of the states.
const historyMark = "(with earlier states, which need a later release of Millrace)"

func (f *folder) writeProgress(m *manifest, hasHistory bool) error {
	marked := *m
	if hasHistory {
		marked.ClusterID += historyMark
	}
	return f.write(progressName, &marked)
}

// readProgress returns fs.ErrNotExist if no call is unfinished.
func (f *folder) readProgress() (*manifest, error) {
	m, err := f.read(progressName)
	if err != nil {
		return nil, err
	}
	if m.ClusterID == historyMark {
		return nil, fs.ErrNotExist
	}
	m.ClusterID = strings.TrimSuffix(m.ClusterID, historyMark)
	return m, nil
}

// piece is a sequence of batches that is added to a partition.
type piece struct {
	data      []byte
	base, end int64
	records   int64
	last      batchID
	lastBytes int32
	filled    []fetch.Range // offsets of the batches that mark a loss
}

func (p *piece) add(b record.Batch) {
	if len(p.data) == 0 {
		p.base = b.BaseOffset()
	}
	p.data = append(p.data, b...)
	p.end = b.NextOffset()
	p.last = identify(b)
	if b.MarksLoss() {
		p.filled = fetch.AddRange(p.filled, fetch.RangeOf(b))
	}
	p.records, p.lastBytes = p.records+int64(b.Count()), int32(len(b))
}

// extend notes that a piece was added to the file last, which follows the first kept files.
func (p *partition) extend(kept int, last file, added *piece) {
	last.End = added.end
	last.Records = last.Records + added.records
	last.Bytes = last.Bytes + int64(len(added.data))
	last.CRC = crc32.Update(last.CRC, crc32.MakeTable(crc32.Castagnoli), added.data)
	p.Files = append(p.Files[:kept], last)
	p.End = added.end
	p.Last = added.last
	p.LastBytes = added.lastBytes
	for _, r := range added.filled {
		p.Filled = fetch.AddRange(p.Filled, r)
	}
}

// damagedFile returns the error for a file with batches.
func (f *folder) damagedFile(p *partition, one *file, what string) error {
	return problem("damaged", repairHint, "%s %s (offsets %d to %d of %s)", f.locate(p.nameOf(one)), what, one.Base, one.End-1, p)
}

// checkSize returns an error if a file is missing or too short.
func (f *folder) checkSize(p *partition, one *file) error {
	size, err := f.size(p, one)
	return f.explainSize(p, one, size, err)
}

func (f *folder) explainSize(p *partition, one *file, size int64, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return f.damagedFile(p, one, "is missing")
	case err == nil && size < one.Bytes:
		return f.damagedFile(p, one, fmt.Sprintf("has only %d of %d bytes", size, one.Bytes))
	}
	return err
}

// dropDamaged removes the files that are missing or too short from a copy, and returns their
// errors.
func (f *folder) dropDamaged(p *partition) (dropped []error) {
	p.Files = slices.DeleteFunc(slices.Clone(p.Files), func(one file) bool {
		err := f.checkSize(p, &one)
		damaged := isProblem(err)
		if damaged {
			dropped = append(dropped, err)
		}
		return damaged
	})
	if len(dropped) == 0 {
		return nil
	}
	// The next call that reaches the partition copies it again.
	p.End = p.filesFrom()
	p.Last = batchID{}
	p.LastBytes = 0
	p.Suspect = true
	if n := len(p.Files); n > 0 {
		tail := partition{Topic: p.Topic, Number: p.Number, Files: p.Files[n-1:]}
		p.End = p.Files[n-1].End
		// Without the last batch, the next call takes the copy for one of lost records.
		_ = f.eachBatch(&tail, new([]byte), func(b record.Batch) error {
			p.Last = identify(b)
			return nil
		})
	}
	return dropped
}

// unreadable is the error of a medium that has a file, but cannot return its bytes.
type unreadable struct{ error }

// load returns the batches of a file after a check of its checksum. It reuses buf.
func (f *folder) load(p *partition, one *file, buf []byte) ([]byte, error) {
	buf, err := f.readBatches(p, one, buf)
	if cause, ok := errors.AsType[unreadable](err); ok {
		return buf, f.damagedFile(p, one, "cannot be read: "+cause.Error())
	}
	if err := f.explainSize(p, one, int64(len(buf)), err); err != nil {
		return buf, err
	}
	if record.CRC32C(buf) != one.CRC {
		return buf, f.damagedFile(p, one, "does not match its checksum")
	}
	return buf, nil
}

// eachBatch calls each for the batches of a partition that have records from filesFrom on.
func (f *folder) eachBatch(p *partition, buf *[]byte, each func(record.Batch) error) (err error) {
	for i := range p.Files {
		if *buf, err = f.load(p, &p.Files[i], *buf); err != nil {
			return err
		}
		err = fetch.EachBatch(*buf, p.Files[i].Base, func(b record.Batch) error {
			if b.NextOffset() <= p.filesFrom() {
				return nil
			}
			return each(b)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// usedFiles returns the files that the manifest or the progress covers, as manifest.addFiles does.
// It also returns the manifest, which is empty in a new folder.
func (f *folder) usedFiles() (used map[string]int64, present *manifest, err error) {
	if present, err = f.read(manifestName); errors.Is(err, fs.ErrNotExist) {
		present = &manifest{}
	} else if err != nil {
		return nil, nil, err
	}
	used = map[string]int64{}
	present.addFiles(used)
	if progress, err := f.readProgress(); err == nil {
		progress.addFiles(used)
	} else if !errors.Is(err, fs.ErrNotExist) && !isProblem(err) {
		return nil, nil, err
	}
	return used, present, nil
}
