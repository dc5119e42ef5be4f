package migrate

import (
	"errors"
	"log/slog"
	"sync"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

// store is a data directory that is open without a broker. Its metadata change through the quorum,
// as in a broker.
type store struct {
	dir    *engine.Dir
	quorum *quorum.Quorum
	jobs   sync.WaitGroup
}

// openStore opens the data directory of a single node, or creates it.
func openStore(fsys vfs.FS, path string, node int32, clusterID string, log *slog.Logger) (s *store, err error) {
	s = &store{}
	s.dir, err = engine.OpenDir(engine.DirOptions{FS: fsys, Path: path, Go: s.jobs.Go, Log: log, NodeID: node, ClusterID: clusterID, BootID: broker.BootID()})
	if err != nil {
		return nil, err
	}
	s.quorum, err = quorum.Open(quorum.Options{Dir: s.dir, Path: path, NodeID: node, Log: log})
	if err != nil {
		return nil, errors.Join(err, s.dir.Close(false))
	}
	return s, nil
}

// close closes the directory after a clean shutdown.
func (s *store) close() error {
	err := errors.Join(s.quorum.Close(), s.dir.Close(true))
	s.jobs.Wait()
	return err
}

// abandon closes the directory without a clean shutdown.
func (s *store) abandon() {
	_ = s.quorum.Close() // the earlier error is more important
	_ = s.dir.Close(false)
	s.jobs.Wait()
}

// decide adds records to the metadata.
func (s *store) decide(records []meta.Record) error {
	result := make(chan error, 1)
	s.quorum.Propose(func(*meta.Image, int64) ([]meta.Record, error) { return records, nil }, func(_ *meta.Image, err error) { result <- err })
	return <-result
}

// WhenReady repeats do while the log returns ErrWait, after waiting for the background work of the
// log.
func WhenReady(l *engine.Log, do func() error) error {
	for {
		err := do()
		if !errors.Is(err, engine.ErrWait) {
			return err
		}
		l.Await(nil)
	}
}
