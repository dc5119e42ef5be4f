//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
)

// freeBytes returns the free space of the file system of a directory.
func freeBytes(dir string) int64 {
	var fs syscall.Statfs_t
	_ = syscall.Statfs(dir, &fs) // without the figure, awaitDeletion does not wait
	return int64(fs.Bavail) * int64(fs.Frsize)
}

// awaitDeletion waits until the file system has about the given free space again, or until the
// free space stops growing.
func awaitDeletion(ctx context.Context, dir string, free int64) error {
	const slack, patience = 64 << 20, 2 * time.Second
	most, since := freeBytes(dir), time.Now()
	for most < free-slack && time.Since(since) < patience {
		if err := clock.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
		if now := freeBytes(dir); now > most {
			most, since = now, time.Now()
		}
	}
	return nil
}

// diskRate returns the MB/s that the disk takes from four threads. Each fills its own file with
// direct writes of 4 MiB, and flushes at the end.
func diskRate(ctx context.Context, d time.Duration) (float64, error) {
	free := freeBytes(os.TempDir())
	dir, err := os.MkdirTemp("", "millrace-bench-disk-")
	if err != nil {
		return 0, err
	}
	// A mapping has the alignment that direct writes need.
	block, err := syscall.Mmap(-1, 0, 4<<20, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return 0, errors.Join(err, os.Remove(dir))
	}
	_, _ = rand.Read(block) // it never fails
	var written atomic.Int64
	var writers sync.WaitGroup
	errs, began := make([]error, 4), time.Now()
	for i := range errs {
		writers.Go(func() {
			f, err := os.OpenFile(filepath.Join(dir, strconv.Itoa(i)), os.O_CREATE|os.O_WRONLY|syscall.O_DIRECT, 0o600)
			if err != nil {
				errs[i] = err
				return
			}
			_ = syscall.Fallocate(int(f.Fd()), 0, 0, 1<<30) // without it the writes allocate the space
			for err == nil && time.Since(began) < d {
				_, err = f.Write(block)
				written.Add(int64(len(block)))
			}
			errs[i] = errors.Join(err, f.Sync(), f.Close())
		})
	}
	writers.Wait()
	rate := float64(written.Load()) / 1e6 / time.Since(began).Seconds()
	return rate, errors.Join(errors.Join(errs...), syscall.Munmap(block), os.RemoveAll(dir), awaitDeletion(ctx, os.TempDir(), free))
}
