package bucket

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/s3"
)

// A Finding is the result of one step of Probe.
type Finding struct {
	Step string // put, get, list, checksum or delete
	Took time.Duration
	Err  error // nil if the step has succeeded; it has the remedy
	// Warning means that the store is usable in spite of Err.
	Warning bool
}

// Probe writes, reads, lists and deletes a small object in the folder "probes". If s comes from Open
// and is in S3, it also sends a wrong checksum. After a failed put it makes no further step.
func Probe(ctx context.Context, s objstore.Store) (findings []Finding) {
	name, data := "probes/"+rand.Text(), []byte(rand.Text())
	step := func(step string, do func() error) *Finding {
		began := time.Now()
		err := do()
		findings = append(findings, Finding{Step: step, Took: time.Since(began), Err: err})
		return &findings[len(findings)-1]
	}
	inconsistent := func(what string) error {
		return invalid("use a store that shows each write at once, without a cache in front of it", "%s %s", s, what)
	}
	if step("put", func() error { return s.Put(ctx, name, data) }).Err != nil {
		return findings
	}
	step("get", func() error {
		got, err := s.Get(ctx, name, nil, len(data))
		if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrTooLarge) || err == nil && !bytes.Equal(got, data) {
			return inconsistent("does not return an object that was just written")
		}
		return err
	})
	step("list", func() error {
		found := false
		err := s.List(ctx, "probes/", func(o objstore.Object) error {
			found = found || o.Name == name && o.Size == int64(len(data))
			return nil
		})
		if err == nil && !found {
			return inconsistent("does not list an object that was just written")
		}
		return err
	})
	if remote, ok := s.(*s3.Store); ok {
		ignored := invalid("if the checksum is crc32c, set --bucket-checksum or millrace.bucket.checksum to md5",
			"%s accepts an object with a wrong checksum, so damage on the way shows only when the object is read", s)
		f := step("checksum", func() error {
			switch err := remote.PutWithWrongChecksum(ctx, name, data); {
			case err == nil:
				return ignored
			case !errors.Is(err, s3.ErrChecksum):
				return err
			}
			return nil
		})
		f.Warning = f.Err == ignored
	}
	step("delete", func() error {
		if err := s.Delete(ctx, name); err != nil {
			return err
		}
		switch _, err := s.Get(ctx, name, nil, len(data)); {
		case err == nil:
			return inconsistent("returns an object that was deleted")
		case !errors.Is(err, objstore.ErrNotFound):
			return err
		}
		return nil
	})
	return findings
}
